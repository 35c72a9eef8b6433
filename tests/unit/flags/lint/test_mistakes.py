"""Which slips in a valid flag get a warning, and which only a note."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.lint.checks import flag_findings
from onevalue.flags.review.findings import Level
from tests.support.golden import check_wording

NAV = {"enabled": True, "enabled_for": {"percent": 10}}
SALE = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}


def with_fields(flag, **fields):
    return [{"nav": {**flag, name: given}} for name, given in fields.items()]


def with_entries(**entries):
    return [{"nav": {**NAV, "enabled_for": {key: given}}} for key, given in entries.items()]


def excluding(*names):
    return [{"nav": {**NAV, "disabled_for": {"users": given}}} for given in names]


class MistakeTests(SynchronousTestCase):
    def check(self, level, documents):
        texts = []
        for document in documents:
            findings = flag_findings(document)
            assert [finding.level for finding in findings] == [level], document
            relabelled = {**document, "nav": {**document["nav"], "description": "New"}}
            assert flag_findings(relabelled, before=document) == []
            texts.append(findings[0].text)
        check_wording("\n".join(texts))

    def test_a_field_that_seems_to_select_users_gets_a_warning(self):
        names = ["disbled_for", "enabeld_for", "excluded_users", "constraints", "strategies"]
        self.check(Level.WARNING, with_fields(NAV, **dict.fromkeys(names, NAV["enabled_for"])))
        self.check(Level.WARNING, with_fields(SALE, disabled_for={"users": "acme"}))

    def test_a_schedule_or_a_prerequisite_gets_a_warning(self):
        fields = {"starts_at": "2030-01-31", "until": "2030-01-31", "requires": "menu", "depends_on": ["menu"]}
        self.check(Level.WARNING, with_fields(NAV, parent="menu", **fields) + with_fields(SALE, startsAt=1900000000))
        self.check(Level.WARNING, with_entries(after="2030-01-31", until="31.1.2030", starts_at=1900000000))

    def test_from_and_needs_get_a_warning(self):
        self.check(Level.WARNING, with_fields(NAV, **{"from": "2030-01-31", "needs": "menu"}))

    def test_a_schedule_without_an_audience_gets_a_warning(self):
        self.check(Level.WARNING, [{"nav": {"enabled": True, "schedule": {"2030-01-31T09:00+01:00": False}}}])

    def test_the_schedule_of_an_ordinary_setting_is_no_mistake(self):
        for schedule in ("0 3 * * *", {"monday": "03:00"}):
            assert flag_findings({"backup": {"enabled": True, "schedule": schedule}}) == []

    def test_an_exclusion_that_keeps_nobody_out_gets_a_warning(self):
        entries = [{"os_version": [17.0]}, {"coun\u200btry": ["DE"]}, {"rules": {"old": {"os_version": 17.0}}}]
        documents = [{"nav": {**NAV, "disabled_for": entry}} for entry in entries]
        self.check(Level.WARNING, documents + excluding(["rene\u0301e"], ["ac\u200bme"]))

    def test_a_field_that_contradicts_the_switch_gets_a_warning(self):
        self.check(Level.WARNING, with_fields(NAV, disabled=True, on=False, state="DISABLED", enabeld=False))
        self.check(Level.WARNING, with_fields(SALE, enabled=False))

    def test_an_entry_that_looks_like_an_expression_gets_a_note(self):
        self.check(Level.NOTE, excluding("!free", "${BLOCKED}", "10.0.0.0/8", "1000-2000", "pro|team", "all"))
        self.check(Level.NOTE, with_entries(min_version="2.1.0", country_in=["DE"]))
        self.check(Level.NOTE, [excluding("staff")[0] | {"segments": {"staff": {"users": ["ann"]}}}])

    def test_a_pattern_or_a_quantity_as_a_name_gets_a_note(self):
        self.check(Level.NOTE, excluding("%@initech.com", "^test-", r"/initech\.com$/", "100+", "25%", "DE/AT"))

    def test_another_word_for_a_built_in_entry_gets_a_note(self):
        self.check(Level.NOTE, with_entries(pct=25, members=["ann"], targeting_key="ann", since="2030-01-31"))

    def test_a_list_item_without_its_space_gets_a_note(self):
        self.check(Level.NOTE, excluding("-initech"))

    def test_a_broken_flag_is_not_reported_for_writes_of_other_keys(self):
        [broken] = with_entries(percent=200)
        assert flag_findings({**broken, "other": 1}, before=broken) == []
        assert flag_findings({"nav": {**broken["nav"], "enabled": False}}, before=broken)

    def test_an_attribute_that_may_be_real_gets_a_note(self):
        self.check(Level.NOTE, with_entries(segment={"smb": True}, user="ann", all=True, userId=7, user_ids=[7]))

    def test_a_misspelt_key_with_a_fitting_value_gets_a_warning(self):
        documents = with_entries(segment={"smb": True}, precent="50%")
        self.check(Level.WARNING, [{**document, "segments": {"smb": {}}} for document in documents])

    def test_a_value_with_two_readings_gets_a_note(self):
        self.check(Level.NOTE, with_entries(app_version=2.0, org={"regulated": True}, beta="TRUE"))
        self.check(Level.NOTE, excluding({"acme": False}))

    def test_a_damaged_name_gets_a_warning(self):
        self.check(Level.WARNING, excluding("initech\nacme", "acme ", "\u201cacme\u201d", "\ufeffacme"))

    def test_a_name_with_a_separator_gets_a_note(self):
        self.check(Level.NOTE, excluding(["Acme, Inc."], ["initech - acme"], "1001 1002"))

    def test_a_string_of_several_excluded_names_gets_a_warning(self):
        self.check(Level.WARNING, excluding("acme, initech", "a;b"))

    def test_a_label_gets_no_note(self):
        for document in with_fields(NAV, ticket="A-1", owners=["ann"], constraints=[], enabled_on="May 1"):
            assert flag_findings(document) == []

    def test_an_unknown_switch_or_object_gets_a_note(self):
        self.check(Level.NOTE, with_fields(NAV, disabled=False, when={"plan": "pro"}))

    def test_an_old_slip_does_not_hide_a_new_one(self):
        before, after = excluding(["a*"], ["a*", "b*"])
        assert len(flag_findings(after, before=before)) == 1

    def test_rules_at_the_top_level_get_a_note(self):
        [document] = with_fields(SALE, targeting={"if": [{"var": "beta"}, "on", "off"]})
        self.check(Level.NOTE, [document])
        assert flag_findings({"shop": document}) == []

    def test_real_names_and_attributes_are_not_reported(self):
        documents = excluding("@carl:matrix.org", "[::1]", "auth0|7", "o\u2019brien", "-1001", ["-abc"], "/api/", "N/A")
        documents += excluding(
            ["ren\xe9e"], ["ren\xe9e", "rene\u0301e"], ["\u0639\u0644\u06cc\u200c\u0631\u0636\u0627"]
        )
        documents += with_fields(NAV, expires="2030-01-31")
        documents += with_entries(targetingKey="ann", after="signup", host="web$")
        documents += with_entries(org={"acme": True}, country="New Zealand", parent=5, ratio=0.5, beta="True")
        for document in documents:
            assert flag_findings(document) == []
