"""A flag's parents: what the command writes and says, and what the node refuses."""

import json
from urllib.parse import urlencode

from onevalue import FixedFlags
from onevalue.document.paths import patched
from onevalue.flags.audiences.parents import PARENTS_MAX
from onevalue.flags.listing import SETTLED_AFTER_S
from onevalue.writing.kinds import RESTORE_MARK
from tests.support.cli.flag_command import FlagTestCase
from tests.support.golden import check_wording

ALL = {"enabled": True, "enabled_for": {"percent": 100}}
HALF = {"enabled": True, "enabled_for": {"percent": 50}}
USERS = [f"user-{number}" for number in range(200)]


def child_of(*parents):
    return {**ALL, "disabled_for": {"$without": [*parents]}}


class ParentTestCase(FlagTestCase):
    def users_of(self, name):
        flags = FixedFlags(self.node.store.current.value)
        return {user for user in USERS if flags.enabled(name, user, default=True)}

    def patch_status(self, patch, query=""):
        response = self.node.request("PATCH", f"/v1/value{query}", json.dumps(patch).encode())
        return response.status, response.json.get("detail", "")


class CommandTests(ParentTestCase):
    def test_a_child_has_the_users_that_all_its_parents_have(self):
        self.hold(ALL, cart=HALF, login=HALF)
        printed = self.flag(".shop.nav --requires shop.cart --requires .shop.login")[1]
        assert self.users_of("shop.nav") == self.users_of("shop.cart") & self.users_of("shop.login") != set()
        check_wording(printed + self.flag(".shop.nav")[0])

    def test_an_empty_name_removes_the_other_parents(self):
        self.hold(child_of("shop.cart"), cart=HALF, login=HALF)
        self.flag('.shop.nav --requires "" --requires shop.login')
        assert self.users_of("shop.nav") == self.users_of("shop.login")
        check_wording(self.flag('.shop.nav --requires ""')[1])
        assert "$without" not in self.nav["disabled_for"]  # in 0.15, even an empty list would make the flag false

    def test_a_parent_can_be_temporary(self):
        self.hold(ALL, cart=False)
        self.flag(".shop.nav --requires shop.cart --for 1h")
        assert self.users_of("shop.nav") == set()
        assert self.permanent == ALL

    def test_neither_a_step_nor_a_ramp_adds_a_parent(self):
        self.hold(HALF, cart=True)
        for change in ("100% --from 2100-01-01T09:00Z", "60%,100%"):
            assert "--requires" in self.refused(f".shop.nav {change} --requires shop.cart", 2)

    def test_a_change_of_a_parent_names_its_children(self):
        self.hold(child_of("shop.cart"), cart=HALF)
        lines = ("off", "on", "10%", "0%", "--description Cart")
        check_wording("".join(self.flag(f".shop.cart {line}")[1] for line in lines))

    def test_a_change_of_a_child_says_that_its_parent_is_off(self):
        self.hold({**child_of("shop.cart"), "enabled": False}, cart=False)
        printed = [self.flag(f".shop.nav {line}")[1] for line in ("on", "25%")]
        check_wording("".join([*printed, self.flag(".shop.nav")[0], self.flag(".shop.nav --user ann")[0]]))

    def test_the_reason_names_the_parent_that_a_user_lacks(self):
        self.hold(child_of("shop.cart"), cart={"enabled": True, "enabled_for": {"plan": "pro"}})
        assert self.flag(".shop.nav --user ann")[0] == "false: it requires shop.cart, which is false: not listed\n"
        assert self.flag(".shop.nav --user ann --with plan=pro")[0].startswith("true")

    def test_neither_a_parent_nor_a_child_that_it_turns_off_is_ready_to_remove(self):
        self.hold(child_of("shop.cart"), cart=True, old=True)
        self.node.write("PATCH", {"shop": {"nav": {"owner": "ann"}, "cart": False, "old": False}})
        self.node.clock.advance(SETTLED_AFTER_S + 1)
        listed = json.loads(self.flag("--json")[0])["flags"]
        assert [flag["name"] for flag in listed if flag["ready_to_remove"]] == ["shop.old"]

    def test_the_list_names_the_parents_in_each_state(self):
        many = {**child_of("shop.cart"), "enabled_for": {"users": [f"{user}-of-a-customer" for user in USERS]}}
        children = {"many": many, "off": {**child_of("shop.cart"), "enabled": False}}
        self.hold(child_of("shop.cart"), cart=True, dead=False, two=child_of("shop.cart", "shop.dead"), **children)
        rows = {line.split()[0]: line for line in self.at_terminal("flag")[1].splitlines()}
        for name in ("nav", "many", "off", "two"):
            assert "; requires shop.cart" in rows[f".shop.{name}"]
        assert json.loads(self.flag(".shop.nav --json")[0])["audience"] == "everyone; requires shop.cart"


class RemovalTests(ParentTestCase):
    """Removing a parent that is off undoes its kill."""

    def setUp(self):
        super().setUp()
        self.hold(child_of("shop.cart"), cart=False, login=True, beta=False)

    def test_a_script_needs_yes(self):
        check_wording(self.refused('.shop.nav --requires ""'))
        for line in ('--requires "" --requires shop.login', "--remove '$without=shop.cart'", '--requires "" --for 1h'):
            assert "add --yes" in self.refused(f".shop.nav {line}")
        self.flag('.shop.nav --requires "" --yes')
        assert self.users_of("shop.nav") == set(USERS)

    def test_a_person_is_asked(self):
        assert self.at_terminal("flag", ".shop.nav", "--requires", "", types="n\n")[0] == 1
        assert self.users_of("shop.nav") == set()
        assert self.at_terminal("flag", ".shop.nav", "--requires", "", types="y\n")[0] == 0
        assert self.users_of("shop.nav") == set(USERS)

    def test_a_child_that_stays_off_needs_no_consent(self):
        for line in ('off --requires ""', '0% --requires ""', '--requires "" --requires shop.beta'):
            self.hold(child_of("shop.cart"), cart=False, beta=False)
            self.flag(f".shop.nav {line}")
            assert self.users_of("shop.nav") == set()

    def test_a_child_that_is_off_only_temporarily_needs_consent(self):
        self.flag(".shop.nav off --for 1h")
        assert "when its own override expires" in self.refused('.shop.nav --requires ""')

    def test_set_objects_too(self):
        removal = ("set", ".shop.nav.disabled_for=null")
        assert self.run_(*removal, "--warnings-as-errors")[0] == 1
        assert self.users_of("shop.nav") == set()
        assert "written, but removing the parent launches shop.nav" in self.run_(*removal)[2]


class NameTests(ParentTestCase):
    def test_a_parent_lies_in_the_group_or_an_enclosing_one(self):
        for child, name, parent in (
            ({"shop": {"eu": {"nav": child_of("shop.cart")}}}, "shop.eu.nav", lambda on: {"shop": {"cart": on}}),
            ({"shop": {"nav": child_of("halt")}}, "shop.nav", lambda on: {"halt": on}),
            ({"shop": {"nav": child_of("shop.cart.v2")}}, "shop.nav", lambda on: {"shop": {"cart.v2": on}}),
            ({"flags": {"nav": child_of("cart")}}, "nav", lambda on: {"flags": {"cart": on}}),
        ):
            for on in (True, False):
                assert FixedFlags(patched(child, parent(on))).enabled(name, "ann", default=not on) is on, child

    def test_any_other_parent_is_refused_and_would_make_the_child_false(self):
        others = {"rps": 5, "cart": True, "pay": child_of("shop.cart"), "eu": {"vat": True}}
        messages = []
        for name in ("cart", "shop.missing", "shop.rps", "shop.pay", "shop.nav", "shop.eu", "shop.eu.vat"):
            self.hold(ALL, **others)
            messages.append(self.refused(f".shop.nav --requires {name}"))
            assert self.patch_status({"shop": {"new": child_of(name)}})[0] == 422 or name == "shop.nav"
            self.flag(f".shop.nav --requires {name} --force")
            assert self.users_of("shop.nav") == set()
        check_wording("".join(messages))

    def test_too_many_parents_make_the_child_false(self):
        parents = {f"p{number}": True for number in range(PARENTS_MAX + 1)}
        self.hold(ALL, **parents)
        child = child_of(*(f"shop.{name}" for name in parents))
        assert "limit" in self.patch_status({"shop": {"new": child}})[1]
        assert not FixedFlags({"shop": {"nav": child, **parents}}).enabled("shop.nav", default=True)


class GuardTests(ParentTestCase):
    def test_a_parent_stays_valid_while_it_has_children(self):
        for parent in (True, HALF):
            for replacement in (None, "false", {"limit": 5}, child_of("shop.login")):
                self.hold(child_of("shop.cart"), cart=parent, login=True)
                new = patched(self.node.store.current.value, {"shop": {"cart": None}})
                new = patched(new, {"shop": {"cart": replacement}})
                headers = {"If-Match": f'"{self.node.store.current.tag}"'}
                assert self.node.request("PUT", "/v1/value", json.dumps(new).encode(), headers).status == 422

    def test_the_refusal_to_remove_a_parent_names_its_children(self):
        self.hold(child_of("shop.cart"), cart=True, pay=child_of("shop.cart"))
        status, detail = self.patch_status({"shop": {"cart": None}})
        assert status == 422
        check_wording(detail)

    def test_a_parent_can_go_together_with_its_children(self):
        self.hold(child_of("shop.cart"), cart=True)
        assert self.patch_status({"shop": {"cart": None, "nav": None}})[0] == 200

    def test_a_temporary_switch_cannot_be_a_permanent_parent(self):
        self.hold(ALL)
        assert self.patch_status({"shop": {"cart": True}}, "?for=60")[0] == 200
        assert "once the overrides expire" in self.refused(".shop.nav --requires shop.cart")

    def test_a_kill_passes_beside_a_child_whose_parent_is_invalid(self):
        self.hold(child_of("shop.cart"), cart=True)
        self.flag(".shop.nav --requires shop.missing --force")
        self.flag(".shop.cart off")
        self.flag(".shop.nav off")

    def test_a_field_that_only_looks_like_a_parent_is_refused(self):
        self.hold(ALL, cart=True)
        for field in ("requires", "needs"):
            status, detail = self.patch_status({"shop": {"nav": {field: ["cart"]}}})
            assert status == 422
            assert '"disabled_for": {"$without": ["shop.cart"]}' in detail

    def test_that_field_passes_with_a_kill_an_undo_or_a_restore(self):
        addition = {"nav": {"requires": "cart"}}
        self.hold(ALL, cart=True)
        assert self.patch_status({"shop": {**addition, "cart": False}})[0] == 200
        self.flag(".shop.nav 50%")
        assert self.run_("set", ".shop.nav.requires=null")[0] == 0
        assert self.run_("undo", ".shop.nav", "--yes")[0] == 0
        assert self.nav["requires"] == "cart"
        self.hold(ALL)
        assert (
            self.patch_status({"shop": addition}, "?" + urlencode({"kind": "restore", "message": RESTORE_MARK}))[0]
            == 200
        )

    def test_without_stays_an_attribute_and_gets_a_warning(self):
        self.hold(ALL, cart=False)
        check_wording(self.flag(".shop.nav --exclude without=shop.cart")[1])
        assert self.users_of("shop.nav") == set(USERS)
