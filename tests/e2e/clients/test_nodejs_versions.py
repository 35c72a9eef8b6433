"""Our clients for Node.js and Python order and merge the states of two nodes alike, and at the same pace."""

import random
from itertools import product

import pytest

from onevalue.client.blocking import cache_file
from onevalue.client.responses import reading_of
from onevalue.client.streams import catching_up, event_stream, moves, standby
from onevalue.client.streams.held_state import Held, has_all_writes, share_history
from onevalue.client.streams.node_stream import SILENT_HEARTBEATS_MAX
from onevalue.common.protocol import pacing
from onevalue.common.protocol.fitness import FAST_HEARTBEAT_INTERVAL_S
from onevalue.flags.export.exported_document import export
from onevalue.store.crdt.local_writes import Intent, after_expiry
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import context_of
from onevalue.web.watch.watchers import PROGRAM_HEARTBEAT_INTERVAL_S
from tests.support.client.flag_streams import audience
from tests.support.client.moving_programs import shop, with_whole
from tests.support.client.two_languages import HOST, NodeJsProgram, PythonProgram, evaluate, store_driver
from tests.support.seeds import seeds
from tests.support.store.writes import EMPTY, write
from tests.support.web.node import WALL_TIME_S


@pytest.fixture(scope="module")
def driver():
    with store_driver() as call:
        yield call


@pytest.fixture(params=["Python", "Node.js"])
def program(request, driver):
    return PythonProgram() if request.param == "Python" else NodeJsProgram(driver)


# Figures --------------------------------------------------------------------------------------------------------------

FIGURES = {
    "pacing.RECEIPTS_PER_S": pacing.RECEIPTS_PER_S,
    "pacing.FIRST_RECEIPTS_PER_S": pacing.FIRST_RECEIPTS_PER_S,
    "pacing.RECEIPT_DELAY_MAX_MS": pacing.RECEIPT_DELAY_MAX_S,
    "pacing.MOVES_PER_S": pacing.MOVES_PER_S,
    "pacing.SPREAD_MAX_MS": pacing.SPREAD_MAX_S,
    "standby.HEAD_START_MS": standby.HEAD_START_S,
    "standby.OPENS_AFTER_MS": standby.OPENS_AFTER_S,
    "standby.OPENING_TIME_MAX_MS": standby.OPENING_TIME_MAX_S,
    "standby.RETRY_MS": standby.RETRY_S,
    "standby.SILENT_HEARTBEATS": standby.SILENT_HEARTBEATS,
    "standby.HEARTBEAT_MS": PROGRAM_HEARTBEAT_INTERVAL_S,
    "standby.HEARTBEAT_MIN_MS": FAST_HEARTBEAT_INTERVAL_S,
    "catching_up.CATCH_UP_MS": catching_up.CATCH_UP_S,
    "catching_up.INTERVAL_MIN_MS": catching_up.INTERVAL_MIN_S,
    "moves.DELIVERY_TIME_MAX_MS": moves.DELIVERY_TIME_MAX_S,
    "store.CATCH_UP_TIME_MAX_MS": event_stream.CATCH_UP_TIME_MAX_S,
    "follower.SILENCE_MAX_MS": SILENT_HEARTBEATS_MAX * PROGRAM_HEARTBEAT_INTERVAL_S,
    "follower.LOAD_TIME_MAX_MS": cache_file.LOAD_TIME_MAX_S,
    "follower.CACHED_START_TIME_MAX_MS": cache_file.CACHED_WAIT_MAX_S,
    "follower.CACHE_CURRENT_FOR_MS": cache_file.CURRENT_FOR_S,
}


@pytest.mark.parametrize("name", FIGURES)
def test_both_clients_have_the_same_figure(driver, name):
    scale = 1000 if name.endswith("_MS") else 1
    figure = FIGURES[name]
    expected = [scale * each for each in figure] if isinstance(figure, tuple) else scale * figure
    assert driver("constant", *name.split(".")) == pytest.approx(expected)


# Order ----------------------------------------------------------------------------------------------------------------

WRITES = (
    {"@a": 10},
    {"@a": 20},
    {"@b": 15},
    {"@a": 10, "@b": 15},
    {"@a": 20, "@b": 30},
    {"@b": 15, "forgotten": 10},
    {"@b": 30, "forgotten": 20},
    {"@b": 15, "@c": 40, "forgotten": 10},
)
HISTORIES = ({"founded": 100.5}, {"founded": 200.5}, {"founded": 100.5, "epoch": 1}, {"founded": 100.5, "adopted": 12})


def states():
    for writes, history in product(WRITES, HISTORIES):
        generation = sum(writes.values())
        fields = {"value": {}, "generation": generation, "time": history["founded"] + generation, **history}
        cursor = {**writes, **history, "state": [generation, fields["time"], history["founded"], "shop"]}
        yield Held(reading_of(fields, f'"{generation}-{HISTORIES.index(history)}"'), cursor, {})


def test_both_clients_order_states_alike(driver):
    pairs = [*product(states(), repeat=2)]
    versions = [[{"tag": held.reading.tag, "cursor": held.cursor} for held in pair] for pair in pairs]
    expected = [[share_history(*pair), has_all_writes(*pair)] for pair in pairs]
    assert {*map(tuple, expected)} == {*product([False, True], repeat=2)}
    assert driver("compare", versions) == expected


# Merges ---------------------------------------------------------------------------------------------------------------

OLDER = WALL_TIME_S - 30
OURS = WALL_TIME_S - 20
LATER = WALL_TIME_S - 10


def child_of(parent):
    return {**audience(percent=80), "disabled_for": {"$without": {f"shop.{parent}": True}}}


SHOP = shop(
    checkout=True,
    dormant=False,
    k0="v1",
    k1="v1",
    nav={
        **audience(percent=50, users={"ann": True}, segments=["staff"]),
        "disabled_for": {"users": {"sam": True}},
        "split": {"blue": 1, "green": 1},
    },
    sale={"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"},
    upload_mb=25,
    pay={
        **child_of("checkout"),
        "split": {"blue": 1, "green": 1, "values": {"off": {"rps": 1}, "blue": {"rps": 1}, "green": {"rps": 2}}},
    },
    menu=child_of("nav"),
    tips=audience(percent=60),
    fee=3,
    exceptions={"upload_mb": {"nav": 500}, "fee": {"pay": 0, "tips": 1}},
    segments={"staff": {"users": {"sam": True, "sue": True}}},
)
FIRST = write(EMPTY, SHOP, "first", WALL_TIME_S - 100)

NAMES = [f"shop.{name}" for name in ("checkout", "dormant", "new", "k0", "k1", "sale")]
NAMES_BY_USER = [
    f"shop.{name}" for name in ("nav", "nav.variant", "upload_mb", "pay", "pay.variant", "menu", "tips", "gifts", "fee")
]
USERS = ["ann", "sam", "sue", *(f"user{number}" for number in range(20))]


def results(read):
    found = {name: read(name, "ann") for name in NAMES}
    found |= {name: [read(name, user) for user in USERS] for name in NAMES_BY_USER}
    group = read("shop", "ann")
    return found | {f"{name} in its group": group.get(name) for name in ("checkout", "dormant", "k0", "k1", "sale")}


def assert_reads(program, *patches):
    """Assert that the program reads what these writes make of FIRST."""
    state = FIRST
    for keys in patches:
        state = write(state, shop(**keys)) if keys else state
    assert results(program.read) == results(lambda name, user: evaluate(state.value, name, user))


def percent(number):
    return {"nav": {"enabled_for": {"percent": number}}}


def excluded(**users):
    return {"nav": {"disabled_for": {"users": users}}}


def staff(**users):
    return {"segments": {"staff": {"users": users}}}


NOTHING = {}
OFF = {"checkout": False}
ON = {"checkout": True}
NAV_OFF = {"nav": {"enabled": False}}
NAV_ON = {"nav": {"enabled": True}}
PAY_OFF = {"pay": {"enabled": False}}
PAY_ON = {"pay": {"enabled": True}}
PAY_RAISED = {"pay": {"enabled_for": {"percent": 100}}}
PAY_LOWERED = {"pay": {"enabled_for": {"percent": 30}}}
NO_PARENT = {"pay": {"disabled_for": {"$without": {"shop.checkout": None}}}}
NEW_CHILD = {"gifts": child_of("checkout")}
TIPS_AS_CHILD = {"tips": {"disabled_for": child_of("checkout")["disabled_for"]}}
TIPS_RAISED = {"tips": {"enabled_for": {"percent": 90}}}
TIPS_OFF = {"tips": {"enabled": False}}

MERGES = {
    "older on": (OFF, ON, OLDER, NOTHING),
    "later on": (OFF, ON, LATER, ON),
    "older off": (NOTHING, OFF, OLDER, OFF),
    "older on of an audience": (NAV_OFF, NAV_ON, OLDER, NOTHING),
    "later on of an audience": (NAV_OFF, NAV_ON, LATER, NAV_ON),
    "older off of an audience": (NOTHING, NAV_OFF, OLDER, NAV_OFF),
    "older on in flagd's format": ({"sale": {"defaultVariant": "off"}}, {"sale": {"defaultVariant": "on"}}, OLDER, {}),
    "older ENABLED": ({"sale": {"state": "DISABLED"}}, {"sale": {"state": "ENABLED"}}, OLDER, NOTHING),
    "older raise": (percent(10), percent(90), OLDER, NOTHING),
    "older raise to everyone": (percent(10), percent(100), OLDER, NOTHING),
    "later raise": (percent(10), percent(90), LATER, percent(90)),
    "older lowering": (percent(40), percent(10), OLDER, percent(10)),
    "older exclusion": (percent(10), excluded(ann=True), OLDER, excluded(ann=True)),
    "older exclusion with a raise": (
        percent(10),
        {"nav": percent(90)["nav"] | excluded(ann=True)["nav"]},
        OLDER,
        excluded(ann=True),
    ),
    "older end of an exclusion": (NOTHING, excluded(sam=None), OLDER, NOTHING),
    "later end of an exclusion": (NOTHING, excluded(sam=None), LATER, excluded(sam=None)),
    "older wider segment": (percent(0), staff(user1=True), OLDER, NOTHING),
    "later wider segment": (NOTHING, staff(user0=True, user1=True), LATER, staff(user0=True, user1=True)),
    "older narrower segment": (percent(0), staff(sue=None), OLDER, staff(sue=None)),
    "older removal of a killed flag": (OFF, {"checkout": None}, OLDER, NOTHING),
    "later removal of a killed flag": (OFF, {"checkout": None}, LATER, {"checkout": None}),
    "older new flag": (OFF, {"new": True}, OLDER, {"new": True}),
    "older removal of a killed parent from its child": (OFF, NO_PARENT, OLDER, NOTHING),
    "later removal of a killed parent from its child": (OFF, NO_PARENT, LATER, NO_PARENT),
    "older removal of a child's disabled_for": (OFF, {"pay": {"disabled_for": None}}, OLDER, NOTHING),
    "older removal of a parent with a percentage": (NOTHING, {"menu": {"disabled_for": None}}, OLDER, NOTHING),
    "older removal of a killed parent's child": (NAV_OFF, {"menu": None}, OLDER, NOTHING),
    "older new parent": (NOTHING, TIPS_AS_CHILD | OFF, OLDER, TIPS_AS_CHILD | OFF),
    "older raise of a child": (PAY_LOWERED, PAY_RAISED, OLDER, NOTHING),
    "older lowering of a child": (NOTHING, PAY_LOWERED, OLDER, PAY_LOWERED),
    "later raise of a killed parent's child": (OFF, PAY_RAISED, LATER, PAY_RAISED),
    "later on of a killed parent's child": (OFF, PAY_ON, LATER, PAY_ON),
    "later child of a killed parent": (OFF, NEW_CHILD, LATER, NEW_CHILD),
    "later parent that is killed": (OFF, TIPS_AS_CHILD, LATER, TIPS_AS_CHILD),
    "older child, with an on of its parent": (OFF, NEW_CHILD | ON, OLDER, NEW_CHILD),
    "later raise where the killed parent is unknown": (OFF | TIPS_AS_CHILD, TIPS_RAISED, LATER, NOTHING),
    "later kill of an exception beside a child's": (OFF, TIPS_OFF, LATER, TIPS_OFF),
    "later setting with a child's exception": (OFF, {"fee": 4}, LATER, {"fee": 4}),
    "older setting": (OFF, {"k1": "v2", "upload_mb": 30}, OLDER, {"k1": "v2", "upload_mb": 30}),
}
"""The program's write, a concurrent one with its time, and what the program takes of that."""


def by_a_move(program, ours, theirs):
    program.visit(ours, theirs)


def after_a_move(program, ours, theirs):
    program.visit(ours, FIRST)
    program.node_gets(theirs)


def at_a_new_standby(program, ours, theirs):
    program.visit(ours)
    program.open_standby(theirs)


def at_the_standby(program, ours, theirs):
    program.visit(FIRST)
    program.open_standby(FIRST)
    program.node_gets(ours)
    program.standby_gets(theirs)


def at_the_own_node(program, ours, theirs):
    program.visit(FIRST)
    program.open_standby(ours)
    program.node_gets(theirs)


def after_a_restart(program, ours, theirs):
    program.visit(ours)
    program.restart()
    program.visit(theirs)


MEETINGS = [by_a_move, after_a_move, at_a_new_standby, at_the_standby, at_the_own_node, after_a_restart]
"""The ways in which a program that has one state meets the other."""

OLD_FILES = pytest.mark.parametrize("file", [{"is_outdated": True}, {"is_default": True}], ids=["named", "default"])


def our_state(keys, time=OURS):
    return write(FIRST, shop(k0="ours", **keys), "a", time)


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize("case", MERGES)
def test_only_a_later_write_gives_a_flag_to_more_users(program, meet, case):
    ours, theirs, time, taken = MERGES[case]
    meet(program, our_state(ours), write(FIRST, shop(**theirs), "b", time))
    assert_reads(program, {"k0": "ours"}, ours, taken)


@OLD_FILES
@pytest.mark.parametrize("case", MERGES)
def test_an_old_file_keeps_only_what_takes_away_through_two_restarts(program, file, case):
    ours, theirs, time, taken = MERGES[case]
    program.visit(our_state({"dormant": True, **ours}))
    for _ in range(2):
        program.restart(**file)
        program.visit(write(FIRST, shop(**theirs), "b", time))
        assert_reads(program, ours, taken)


@OLD_FILES
def test_an_old_file_raises_no_percentage(program, file):
    program.visit(our_state(percent(90)))
    program.restart(**file)
    program.visit(FIRST)
    assert_reads(program)


@OLD_FILES
def test_another_history_replaces_an_old_file(program, file):
    program.visit(our_state(OFF))
    program.restart(**file)
    program.visit(write(EMPTY, SHOP, "rebuilt", OLDER))
    assert_reads(program)


@OLD_FILES
def test_an_old_file_outlasts_a_node_with_only_its_initial_value(program, file):
    program.visit(our_state(OFF))
    program.restart(**file)
    program.visit(EMPTY)
    program.node_gets(FIRST)
    assert_reads(program, OFF)


@pytest.mark.parametrize("meet", [by_a_move, after_a_move, at_a_new_standby, after_a_restart])
@pytest.mark.parametrize(("time", "taken"), [(WALL_TIME_S - 5, NOTHING), (WALL_TIME_S + 5, ON)])
def test_after_a_kill_by_a_fast_clock_an_on_counts_from_the_connection(program, meet, time, taken):
    meet(program, our_state(OFF, WALL_TIME_S + 3600), write(FIRST, shop(**ON), "b", time))
    assert_reads(program, {"k0": "ours"}, OFF, taken)


@pytest.mark.parametrize("meet", MEETINGS)
def test_a_kill_by_a_slow_clock_arrives(program, meet):
    meet(program, our_state(ON), write(FIRST, shop(**OFF), "b", WALL_TIME_S - 3600))
    assert_reads(program, {"k0": "ours"}, OFF)


def node_that_met(program, meet):
    return program.standby_gets if meet in {at_a_new_standby, at_the_standby} else program.node_gets


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize(("ours", "theirs"), [(OFF, ON), (NAV_OFF, NAV_ON), (percent(10), percent(90))], ids=str)
def test_an_older_write_stays_out_until_its_key_is_written_again(program, meet, ours, theirs):
    state = write(FIRST, shop(**theirs), "b", OLDER)
    meet(program, our_state(ours), state)
    state = write(state, shop(k1="v2"), "b", LATER)
    node_that_met(program, meet)(state)
    assert_reads(program, {"k0": "ours", "k1": "v2"}, ours)
    node_that_met(program, meet)(write(state, shop(**theirs), "b", LATER + 1))
    assert_reads(program, {"k0": "ours", "k1": "v2"}, theirs)


def test_a_user_whom_an_older_raise_does_not_reach_is_labelled_as_an_outsider(driver):
    program = NodeJsProgram(driver)
    by_a_move(program, our_state(PAY_LOWERED), write(FIRST, shop(**PAY_RAISED), "b", OLDER))
    labels = {user: driver("label", "shop.pay.variant", {"targetingKey": user}) for user in USERS}
    flag = export(our_state(PAY_LOWERED).value).flags["shop.pay.variant"]
    assert labels == {user: flag.variant_of(user, {}) for user in USERS}
    assert {*labels.values()} == {"off", "blue", "green"}


SEQUELS = {
    "a child's kill outlasts its parent's": (PAY_OFF, OFF, ON, PAY_OFF),
    "a parent's kill outlasts its child's": (OFF, PAY_OFF, PAY_ON, OFF),
    "a child stays killed after an older on": (OFF | PAY_OFF, PAY_ON, ON, PAY_OFF),
    "a child's kill arrives beside an older on of its parent": (OFF, ON | PAY_OFF, ON, PAY_OFF),
    "an edit does not complete an older removal of the parent": (OFF, NO_PARENT, PAY_RAISED, OFF),
    "an edit does not complete an older on of the parent": (OFF, ON, PAY_RAISED, OFF),
    "a parent's on reaches a new child": (OFF, NEW_CHILD, ON, NEW_CHILD),
}
"""The program's write, an older and then a later write of the other node, and the net result of all three."""


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize("case", SEQUELS)
def test_a_parent_and_its_child_each_keep_their_own_kill(program, meet, case):
    ours, older, later, result = SEQUELS[case]
    state = write(FIRST, shop(**older), "b", OLDER)
    meet(program, our_state(ours), state)
    node_that_met(program, meet)(write(state, shop(**later), "b", LATER))
    assert_reads(program, {"k0": "ours"}, result)


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize("lowered", [0, 10])
def test_an_edit_of_a_child_keeps_the_lowering_of_its_parent(program, meet, lowered):
    def gifts(percent):
        return {**audience(percent=percent), "disabled_for": {"$without": ["shop.tips"]}, "split": {"a": 1, "b": 1}}

    def check(state):
        for name in ("shop.gifts", "shop.gifts.variant"):
            expected = {user: evaluate(state.value, name, user) for user in USERS}
            assert {user: program.read(name, user) for user in USERS} == expected

    first = write(FIRST, shop(gifts=gifts(90)), "first", OLDER - 1)
    ours = write(first, shop(tips={"enabled_for": {"percent": lowered}}), "a", OURS)
    theirs = write(first, shop(gifts={"enabled_for": {"percent": 100}}), "b", LATER)
    meet(program, ours, theirs)
    check(merge(ours, theirs))
    raised = write(theirs, shop(**TIPS_RAISED), "b", LATER + 1)
    node_that_met(program, meet)(raised)
    check(raised)


@pytest.mark.parametrize("meet", MEETINGS)
def test_a_parent_outside_the_selector_keeps_its_kill_and_gets_a_later_on(program, meet):
    gifts = {**audience(percent=100), "disabled_for": {"$without": ["wallet"]}}
    first = write(FIRST, {"wallet": audience(percent=100), **shop(gifts=gifts)}, "first", OLDER - 1)
    theirs = write(first, shop(gifts={"enabled_for": {"users": ["ann"]}}), "b", LATER)
    meet(program, write(first, {"wallet": {"enabled": False}}, "a", OURS), theirs)
    assert program.read("shop.gifts", "ann") is False
    node_that_met(program, meet)(write(theirs, {"wallet": {"enabled": True}}, "b", LATER + 1))
    assert program.read("shop.gifts", "ann") is True


@pytest.mark.parametrize("meet", MEETINGS)
def test_a_node_that_catches_up_has_the_last_word(program, meet):
    ours = our_state(percent(10))
    theirs = write(FIRST, shop(**percent(90)), "b", OLDER)
    meet(program, ours, theirs)
    program.node_gets(write(merge(ours, theirs), shop(**percent(60)), "b", OLDER))
    assert_reads(program, {"k0": "ours"}, percent(60))


def test_a_kill_arrives_although_the_standby_has_had_the_same_tag(program):
    killed_at_standby = write(write(FIRST, shop(**OFF), "b", OLDER), shop(**OFF), "b", OLDER + 1)
    program.visit(FIRST)
    program.open_standby(killed_at_standby)
    launched = write(FIRST, shop(**ON), "a", OURS)
    program.node_gets(launched)
    assert_reads(program, ON)
    killed = write(launched, shop(**OFF), "a", LATER)
    assert killed.tag == killed_at_standby.tag
    program.node_gets(killed)
    assert_reads(program, OFF)


def test_a_merged_cursor_makes_a_third_node_send_only_its_own_writes(program):
    paused = write(FIRST, shop(**OFF), "b", LATER, 600)
    at_the_own_node(program, our_state(NAV_OFF), paused)
    program.visit(write(FIRST, shop(k1="v2"), "c", OLDER))
    assert_reads(program, {"k0": "ours", "k1": "v2"}, NAV_OFF, OFF)
    program.wait(600)
    assert_reads(program, {"k0": "ours", "k1": "v2"}, NAV_OFF)


def expired(state, time):
    [timer] = context_of(state).timers
    return with_whole(state, after_expiry(state, timer), "b", Intent(expires=timer), time)


OVERRIDES = {
    "older trial": (OFF, ON, OLDER, NOTHING),
    "later trial": (OFF, ON, LATER, ON),
    "older pause": (NOTHING, OFF, OLDER, OFF),
    "later pause of a killed flag": (OFF, OFF, LATER, OFF),
    "older trial of an audience": (NAV_OFF, NAV_ON, OLDER, NOTHING),
    "older temporary lowering": (NOTHING, percent(10), OLDER, percent(10)),
}


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize("case", OVERRIDES)
def test_an_override_counts_like_a_write_and_always_expires(program, meet, case):
    ours, theirs, time, taken = OVERRIDES[case]
    state = write(FIRST, shop(**theirs), "b", time, 600)
    meet(program, our_state(ours), state)
    assert_reads(program, {"k0": "ours"}, ours, taken)
    node_that_met(program, meet)(expired(state, OLDER))
    assert_reads(program, {"k0": "ours"}, ours)


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize("time", [OLDER, LATER])
@pytest.mark.parametrize("theirs", [OFF, ON], ids=str)
def test_the_programs_pause_outlasts_a_shorter_override(program, meet, time, theirs):
    is_on = write(FIRST, shop(**ON), "b", OLDER - 1)
    state = write(is_on, shop(**theirs), "b", time, 60)
    meet(program, write(is_on, shop(**OFF), "a", OURS, 600), state)
    node_that_met(program, meet)(expired(state, LATER + 1))
    assert_reads(program, OFF)


@pytest.mark.parametrize("meet", MEETINGS)
def test_an_older_kill_and_try_do_not_end_the_programs_pause(program, meet):
    tried = write(write(FIRST, shop(**OFF), "b", OLDER - 1), shop(**ON), "b", OLDER, 600)
    meet(program, write(FIRST, shop(**OFF), "a", OURS, 600), tried)
    assert_reads(program, OFF)


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize(("time", "expected"), [(OLDER, OFF), (LATER, ON)])
def test_only_a_later_on_ends_the_programs_pause(program, meet, time, expected):
    meet(program, write(FIRST, shop(**OFF), "a", OURS, 600), write(FIRST, shop(**ON), "b", time))
    assert_reads(program, expected)


@pytest.mark.parametrize("meet", MEETINGS)
@pytest.mark.parametrize(("time", "expected"), [(OLDER, False), (LATER, True)])
def test_only_a_later_stage_of_a_rollout_turns_a_flag_on(program, meet, time, expected):
    stage = Stage((HOST,), write(FIRST, shop(dormant=True)).value, "r1", Stamp(time, FIRST.generation + 1, "b"))
    state = with_whole(FIRST, staged(FIRST.value, stage), "b", Intent(sets_stage=True), time)
    meet(program, our_state({"dormant": False}), state)
    assert program.read("shop.dormant", "ann") is expected
    node_that_met(program, meet)(merge(state, write(FIRST, shop(k1="v2"), "c", LATER + 1)))
    assert program.read("shop.k1", "ann") == "v2"
    assert program.read("shop.dormant", "ann") is expected


FROM_SEVERAL_SWITCHES = ("shop.pay", "shop.pay.variant", "shop.menu", "shop.fee")
"""Node.js leaves these off while no node has all of their switches on (client/node/src/kept.ts)."""


def assert_no_child_is_revived(node_js, python):
    for index in range(len(USERS)):
        has_pay = python["shop.pay"][index]
        assert has_pay or not node_js["shop.pay"][index]
        assert has_pay or node_js["shop.pay.variant"][index] == {"rps": 1}
        assert has_pay or node_js["shop.fee"][index] != 0
        assert python["shop.tips"][index] or node_js["shop.fee"][index] != 1
        assert python["shop.menu"][index] or not node_js["shop.menu"][index]


@pytest.mark.parametrize("seed", seeds(6))
@pytest.mark.seeded
def test_both_clients_read_the_same_through_random_partitions(driver, seed):
    rng = random.Random(seed)
    programs = [PythonProgram(), NodeJsProgram(driver)]
    states = [FIRST] * 3
    own, other = 0, 1
    for program in programs:
        program.visit(FIRST)
        program.open_standby(FIRST)
    for step in range(80):
        node = rng.randrange(3)
        action = rng.random()
        if action < 0.06:
            own = node
        elif action < 0.12:
            other = node
        elif action < 0.3:
            states[node] = merge(states[node], rng.choice(states))
        else:
            is_on = rng.random() < 0.5
            switches = [{name: {"enabled": is_on}} for name in ("nav", "pay", "menu", "tips")]
            keys = rng.choice([{"checkout": is_on}, *switches, {"k0": step}])
            states[node] = write(states[node], shop(**keys), "abc"[node], WALL_TIME_S - 90 + step)
        for program in programs:
            (program.visit if action < 0.06 else program.node_gets)(states[own])
            (program.open_standby if 0.06 <= action < 0.12 else program.standby_gets)(states[other])
        python, node_js = (results(program.read) for program in programs)
        assert_no_child_is_revived(node_js, python)
        for name in FROM_SEVERAL_SWITCHES:
            del node_js[name], python[name]
        assert node_js == python, step


# Nodes and files of 0.15 ----------------------------------------------------------------------------------------------


@pytest.fixture
def at_old_nodes(driver):
    """A Node.js program that gets none of the fields which date writes."""

    def call(name, *arguments):
        if name.startswith("announce"):
            del arguments[0]["clock"]
        if name.startswith("receive"):
            del arguments[0]["writes"]
            arguments[0]["cursor"].pop("newest", None)
        return driver(name, *arguments)

    return NodeJsProgram(call)


@pytest.mark.parametrize("meet", [by_a_move, after_a_move, after_a_restart])
@pytest.mark.parametrize("case", ["older on", "later on", "older off", "older raise", "older lowering"])
def test_at_an_old_node_the_time_of_its_last_write_decides(at_old_nodes, meet, case):
    ours, theirs, time, taken = MERGES[case]
    meet(at_old_nodes, our_state(ours), write(FIRST, shop(**theirs), "b", time))
    assert_reads(at_old_nodes, {"k0": "ours"}, ours, taken)


@pytest.mark.parametrize(("meet", "reconnects"), [(at_the_standby, False), (at_the_own_node, True)])
def test_only_an_old_node_itself_can_merge_its_concurrent_write(at_old_nodes, meet, reconnects):
    meet(at_old_nodes, our_state(NOTHING), write(FIRST, shop(**OFF), "b", LATER))
    assert_reads(at_old_nodes, {"k0": "ours"})
    assert at_old_nodes.call("cannotMerge") is reconnects


@pytest.mark.parametrize(("time", "taken"), [(OLDER, NOTHING), (LATER, ON)])
def test_the_time_of_an_old_releases_file_decides(driver, at_old_nodes, time, taken):
    at_old_nodes.visit(our_state(OFF))
    saved = driver("saved")
    program = NodeJsProgram(driver)
    driver("start", saved, {"isRestored": False, "isOutdated": True})
    program.visit(write(FIRST, shop(**ON), "b", time))
    assert_reads(program, OFF, taken)
