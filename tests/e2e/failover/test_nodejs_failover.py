"""What our provider for Node.js reads when it moves between nodes. Its store gets the events of nodes in memory."""

import random

import pytest

from onevalue.flags.export.exported_document import export
from onevalue.store.crdt.local_writes import Intent, after_expiry
from onevalue.store.crdt.merging import merge
from onevalue.store.state import context_of
from tests.support.client import moving_programs
from tests.support.client.flag_streams import audience
from tests.support.client.moving_programs import shop, with_rollout, with_whole
from tests.support.client.two_languages import NodeJsProgram, store_driver
from tests.support.seeds import seeds
from tests.support.store.writes import EMPTY, write
from tests.support.web.node import WALL_TIME_S

SHOP = shop(
    checkout=True,
    k0="v1",
    nav={**audience(users={"ann": True}, segments=["staff"]), "split": {"blue": 1}},
    beta=audience(users={"bob": True}),
    sale={"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"},
    upload_mb=25,
    exceptions={"upload_mb": {"nav": 500, "beta": 100}},
    segments={"staff": {"users": {"sam": True}}},
)
FIRST = write(EMPTY, SHOP, "first")
OFF = {"enabled": False}
ADD_EVE = {"enabled_for": {"users": {"eve": True}}}


class Program(NodeJsProgram):
    def read(self, name, user="ann", **attributes):
        return super().read(f"shop.{name}".rstrip("."), user, **attributes)

    def diverge(self, ours, theirs):
        """Read one write, and then move to a node that has only the other, which is later."""
        self.visit(write(FIRST, shop(**ours), "a", 2.0), write(FIRST, shop(**theirs), "b", 3.0))


@pytest.fixture(scope="module")
def driver():
    with store_driver() as call:
        yield call


@pytest.fixture
def program(driver):
    return Program(driver)


def override(state, writer, **keys):
    return write(state, shop(**keys), writer, WALL_TIME_S, 60)


def expired(state, writer):
    [timer] = context_of(state).timers
    return with_whole(state, after_expiry(state, timer), writer, Intent(expires=timer), WALL_TIME_S + 60)


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ({"checkout": False}, {"k0": "v3"}, {"checkout": False, "k0": "v3"}),
        ({"nav": OFF}, {"nav": {"description": "new"}}, {"nav": False}),
        ({"nav": OFF}, {"nav": ADD_EVE}, {"nav": False, "nav.variant": "off", "upload_mb": 25}),
        ({"nav": OFF}, {"segments": {"staff": {"users": {"eve": True}}}}, {"nav": False}),
        ({"nav": OFF}, {"nav": {"split": None}}, {"nav.variant": "off"}),
        ({"nav": OFF}, {"upload_mb": 30}, {"upload_mb": 30}),
        ({"nav": None}, {"nav": ADD_EVE}, {"nav": None}),
        ({"nav": False}, {"nav": ADD_EVE}, {"nav": False}),
        ({"sale": {"defaultVariant": "off"}}, {"sale": {"variants": {"maybe": True}}}, {"sale": False}),
        ({"sale": {"state": "DISABLED"}}, {"sale": {"defaultVariant": "on"}}, {"sale": None}),
        ({"nav": ADD_EVE}, {"nav": OFF}, {"nav": False, "nav.variant": "off", "upload_mb": 25}),
        ({"k0": "v3"}, {"sale": {"defaultVariant": "off"}}, {"sale": False}),
        ({"checkout": False}, {"checkout": True}, {"checkout": True}),
        ({"nav": OFF}, {"nav": {"enabled": True}}, {"nav": True}),
        ({"k0": "v3"}, {"checkout": None, "new": audience(percent=100)}, {"checkout": None, "new": True}),
    ],
    ids=str,
)
def test_a_switch_moves_only_if_the_lagging_node_writes_it_later(program, ours, theirs, expected):
    program.diverge(ours, theirs)
    assert {name: program.read(name) for name in expected} == expected


def test_a_group_merges_by_key(program):
    program.diverge({"checkout": False}, {"k0": "v3"})
    assert program.read("").items() >= {"checkout": False, "k0": "v3"}.items()
    assert program.call("kept") == ["shop.checkout"]


def test_a_group_follows_keys_with_any_name(program):
    program.visit(FIRST)
    program.read("")
    state = write(FIRST, shop(k0=None, __proto__={"constructor": 1}))
    program.node_gets(state)
    assert program.read("") == export(state.value).flags["shop"].value


def test_a_description_does_not_revert_an_audience(program):
    program.diverge({"nav": ADD_EVE}, {"nav": {"description": "new"}})
    assert program.read("nav", "eve") is True


def test_a_restart_from_the_cache_keeps_the_switch_but_no_rollout(program):
    program.visit(with_rollout(write(FIRST, shop(checkout=False), "a"), "a"))
    assert program.read("k0") == "v2"
    program.call("start", program.call("saved"))
    program.visit(FIRST)
    assert program.read("k0") == "v1"
    assert program.read("checkout") is False


@pytest.mark.parametrize(("waited_s", "expected"), [(1, "v1"), (601, "between")])
def test_lost_writes_are_forgotten_after_ten_minutes_of_agreement(program, waited_s, expected):
    between = write(FIRST, shop(k0="between"), "a")
    program.visit(write(between, shop(k0="v1"), "a"), FIRST)
    program.wait(waited_s)
    program.node_gets(between)
    assert program.read("k0") == expected


@pytest.mark.parametrize("permanent", [True, False])
def test_an_override_that_only_the_program_has_ends_in_its_own_position(program, permanent):
    program.visit(override(write(FIRST, shop(checkout=permanent), "a"), "a", checkout=False), FIRST)
    assert program.read("checkout") is False
    program.wait(65)
    assert program.read("checkout") is permanent


@pytest.mark.parametrize("permanent", [True, False])
def test_an_override_at_the_older_node_does_so_too(program, permanent):
    paused = override(FIRST, "b", checkout=False)
    program.visit(write(FIRST, shop(checkout=permanent), "a"), paused)
    assert program.read("checkout") is False
    program.node_gets(expired(paused, "b"))
    assert program.read("checkout") is permanent


@pytest.mark.parametrize(
    ("name", "off", "on"),
    [
        ("checkout", False, True),
        ("nav", OFF, {"enabled": True}),
        ("sale", {"state": "DISABLED"}, {"state": "ENABLED"}),
        ("sale", {"defaultVariant": "off"}, {"defaultVariant": "on"}),
    ],
)
def test_a_trial_of_a_killed_switch_ends(program, name, off, on):
    killed = write(FIRST, shop(**{name: off}), "a")
    program.visit(override(killed, "a", **{name: on}), FIRST)
    assert program.read(name) is True
    program.wait(65)
    assert not program.read(name)
    assert program.read("") == export(killed.value).flags["shop"].value


def test_a_trial_at_the_older_node_ends_too(program):
    trial = override(FIRST, "b", checkout=True)
    program.visit(write(FIRST, shop(checkout=False), "a"), trial)
    program.node_gets(write(trial, shop(k0="v3"), "b"))
    assert program.read("checkout") is True
    program.node_gets(expired(write(trial, shop(k0="v3"), "b"), "b"))
    assert program.read("checkout") is False


def test_a_canary_keeps_a_rollout_that_its_node_lacks_until_the_key_is_written(program):
    program.visit(with_rollout(FIRST, "a"), FIRST)
    assert program.read("k0") == "v2"
    program.node_gets(write(FIRST, shop(k0="v3"), "b"))
    assert program.read("k0") == "v3"


def test_a_rollout_that_has_ended_does_not_return(program):
    running = with_rollout(FIRST, "a")
    program.visit(with_whole(running, FIRST.value, "a", Intent(sets_stage=True), 3.0), running)
    assert program.read("k0") == "v1"


def test_a_killed_exception_stays_off_when_another_is_killed(program):
    program.diverge({"nav": OFF}, {"beta": OFF})
    assert program.read("upload_mb") == 25


def test_a_new_exception_of_a_killed_flag_does_not_apply(program):
    program.diverge({"nav": OFF}, {"exceptions": {"k0": {"nav": "v3"}}})
    assert program.read("k0") == "v1"


def test_the_other_exceptions_stay_when_the_trial_of_a_killed_one_ends(program):
    program.visit(override(write(FIRST, shop(nav=OFF), "a"), "a", nav={"enabled": True}), FIRST)
    program.wait(65)
    assert program.read("upload_mb") == 25
    assert program.read("upload_mb", "bob") == 100


def test_a_new_child_keeps_out_whom_its_parent_does(program):
    child = {**audience(percent=100), "disabled_for": {"$without": ["shop.nav"]}}
    program.diverge({"nav": {"disabled_for": {"users": ["ann"]}}}, {"child": child})
    assert program.read("child") is False


class TestWhatCanGoBack:
    """The cases that client/node/src/kept.ts lists."""

    @pytest.mark.parametrize(
        "theirs", [{"nav": ADD_EVE}, {"nav": {"enabled": True}}, {"segments": {"staff": {"users": {"eve": True}}}}]
    )
    def test_an_audience_until_the_node_catches_up(self, program, theirs):
        ours = {"nav": {"disabled_for": {"users": ["ann"]}}}
        program.diverge(ours, theirs)
        assert program.read("nav") is True
        program.node_gets(write(FIRST, shop(**ours), "a"))
        assert program.read("nav") is False

    def test_a_rule_in_flagds_format(self, program):
        program.diverge({"sale": {"targeting": {"if": [True, "off"]}}}, {"sale": {"variants": {"maybe": True}}})
        assert program.read("sale") is True

    def test_a_setting_whose_exception_is_written(self, program):
        program.diverge({"upload_mb": 10}, {"nav": ADD_EVE})
        assert program.read("upload_mb", "zoe") == 25

    def test_a_paused_switch_stays_off_if_the_node_has_it_off(self, program):
        killed = write(FIRST, shop(checkout=False), "a")
        program.visit(override(write(killed, shop(checkout=True), "a"), "a", checkout=False), killed)
        program.wait(65)
        assert program.read("checkout") is False

    def test_a_setting_beneath_an_override(self, program):
        program.visit(override(write(FIRST, shop(k0="v2"), "a"), "a", k0="trial"), FIRST)
        program.wait(65)
        assert program.read("k0") == "v1"


@pytest.mark.parametrize("seed", seeds(6))
@pytest.mark.seeded
def test_switches_agree_with_the_python_client_through_random_partitions(program, seed):
    rng = random.Random(seed)
    states = [FIRST] * 3
    current = 0
    python = moving_programs.Program(FIRST)
    program.visit(FIRST)
    for step in range(120):
        node = rng.randrange(3)
        action = rng.random()
        is_on = rng.random() < 0.5
        if action < 0.15:
            current = node
            python.connect(states[node])
            program.visit(states[node])
        elif action < 0.3:
            states[node] = merge(states[node], rng.choice(states))
        else:
            fields = rng.choice([{"enabled": is_on}, {"owner": str(step)}, {"enabled_for": {"percent": step % 90}}])
            patch = rng.choice([shop(checkout=is_on), shop(nav=fields), shop(nav=fields)])
            states[node] = write(states[node], patch, "abc"[node], 2.0 + step)
        python.member_has(states[current])
        program.node_gets(states[current])
        assert program.read("checkout") is python.value["shop"]["checkout"], step
        assert program.read("")["checkout"] is python.value["shop"]["checkout"], step
        assert program.read("nav") is python.value["shop"]["nav"]["enabled"], step


def test_percentages_select_the_same_users_as_in_python_in_any_script(program):
    by_company = audience(rules={"half": {"percent": 50, "percent_by": "company"}})
    state = write(EMPTY, shop(nav={**audience(percent=50), "split": {"a": 1, "b": 1}}, teams=by_company))
    flags = export(state.value).flags
    assert flags["shop.teams"].problems == []
    program.visit(state)
    rng = random.Random(1)
    for alphabet in ("abc", "aüé", "日本語", "a😀", "😀🎉", "ab\ud800"):
        for _ in range(40):
            user = "".join(rng.choices(alphabet, k=rng.choice([5, 63, 64, 65, 200])))
            assert program.read("nav.variant", user) == flags["shop.nav.variant"].variant_of(user, {})
            assert program.read("teams", company=user) is flags["shop.teams"].is_on_for("ann", {"company": user})
