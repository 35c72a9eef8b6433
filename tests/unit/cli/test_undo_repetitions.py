"""`undo KEY` names the later writes of the same value, which it ends too."""

from tests.support.cli.command_in_memory import json_response
from tests.support.cli.flag_command import FlagTestCase
from tests.support.golden import check_wording

BOB = "by bob: disk swap"


class RepetitionTests(FlagTestCase):
    def setUp(self):
        super().setUp()
        self.hold(False, rps=1)
        self.node.write("PATCH", {"shop": {"nav": True, "rps": 2}}, author="ann", message="migration")

    def bob_writes(self, keys, **query):
        self.node.write("PATCH", {"shop": keys}, author="bob", message="disk swap", **query)

    def undo(self):
        status, _, err = self.run_("undo", ".shop.nav", "--yes")
        assert status == 0, err
        assert self.nav is False
        return err

    def test_the_writer_and_the_reason_come_before_the_question(self):
        self.bob_writes({"nav": True})
        self.bob_writes({"nav": True})
        status, _, err = self.at_terminal("undo", ".shop.nav", types="n\n")
        assert status == 1
        [line] = [line for line in err.partition("Write this?")[0].splitlines() if BOB in line]
        check_wording(line)

    def test_the_undo_is_not_refused(self):
        self.bob_writes({"nav": True})
        assert BOB in self.undo()

    def test_an_override_with_the_same_value(self):
        self.bob_writes({"nav": True}, **{"for": 3600})
        assert BOB in self.undo()

    def test_writes_of_other_keys_are_not_named(self):
        self.bob_writes({"rps": 2})
        assert "bob" not in self.undo()

    def test_a_repetition_before_the_undone_write_is_not_named(self):
        self.bob_writes({"nav": True})
        self.node.write("PATCH", {"shop": {"nav": False}})
        self.node.write("PATCH", {"shop": {"nav": True, "rps": 3}})
        self.node.write("PATCH", {"shop": {"rps": 4}})
        assert "bob" not in self.undo()

    def test_the_node_names_the_writer_if_the_audit_trail_cannot(self):
        down = {"entries": [], "next": None, "gaps": [{"host": "n2", "until": None}]}
        for response in (json_response(200, down), json_response(500, {})):
            self.setUp()
            self.bob_writes({"nav": True})
            self.script["GET /v1/audit"] = [response]
            assert "bob wrote .shop.nav again" in self.undo()

    def test_the_node_names_the_author_of_an_override_if_the_audit_trail_cannot(self):
        self.bob_writes({"nav": True}, **{"for": 3600})
        self.script["GET /v1/audit"] = [json_response(500, {})]
        assert "bob has an override of .shop.nav" in self.undo()

    def test_a_repetition_after_the_confirmation_is_named_before_the_write(self):
        self.before_the_write({"nav": True})
        assert "was set to the same value again" in self.undo()

    def test_an_ordinary_undo_does_not_wait_for_the_audit_trail(self):
        self.bob_writes({"other": 1})
        self.undo()
        assert not any(request.path.startswith("/v1/audit") for _, request, _ in self.asked)
