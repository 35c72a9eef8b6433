"""Which users get a stored flag. A failure means that an upgrade would change that, so never adapt these results."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags

USERS = (
    {"user": "ann", "plan": "pro", "org": "acme", "seats": 50, "app": "2.10.0", "email": "ann@shop.example"},
    {"user": "bob", "plan": "free", "org": "initech", "seats": 5, "app": "2.9.1", "email": "bob@mail.example"},
    {"user": "eve", "plan": "pro", "org": "umbrella", "seats": "80", "app": "3", "email": "eve@mail.example"},
    {"user": "kim"},
)
FOR_EVERYONE = {"enabled": True, "enabled_for": {"percent": 100}}

USERS_OF_RULES = (
    ({"plan": "pro", "org": ["acme", "initech"]}, ["ann"]),
    ({"plan": ["pro", "free"], "percent": 50}, ["ann", "eve"]),
    ({"percent": 50, "percent_by": "org"}, ["bob"]),
    ({"plan": {"not": "free"}}, ["ann", "eve"]),
    ({"email": {"starts_with": "bob@"}}, ["bob"]),
    ({"email": {"ends_with": "@shop.example"}}, ["ann"]),
    ({"seats": {"at_least": 50}}, ["ann", "eve"]),
    ({"seats": {"below": 50}}, ["bob"]),
    ({"app": {"version_at_least": "2.10"}}, ["ann", "eve"]),
    ({"app": {"version_below": "2.10"}}, ["bob"]),
)


def users_who_get(flag):
    flags = FixedFlags({"x": flag})
    return [user["user"] for user in USERS if flags.enabled("x", **user)]


class StoredFlagTests(SynchronousTestCase):
    def test_each_form_of_rule(self):
        for rule, users in USERS_OF_RULES:
            assert users_who_get({"enabled": True, "enabled_for": {"rules": {"r": rule}}}) == users, rule

    def test_an_exclusion_also_keeps_out_a_user_without_its_attribute(self):
        assert users_who_get({**FOR_EVERYONE, "disabled_for": {"rules": {"r": {"plan": "free"}}}}) == ["ann", "eve"]

    def test_variants(self):
        flags = FixedFlags({"x": {**FOR_EVERYONE, "split": {"dark": 1, "light": 3}}})
        assert [flags.variant("x", **user) for user in USERS] == ["light", "light", "dark", "light"]

    def test_the_first_exception_by_name_wins(self):
        for_ann = {"enabled": True, "enabled_for": {"users": ["ann"]}}
        for_pro = {"enabled": True, "enabled_for": {"plan": "pro"}}
        flags = FixedFlags({"x": 1, "a": for_ann, "b": for_pro, "exceptions": {"x": {"a": 2, "b": 3}}})
        assert [flags.get("x", **user) for user in USERS] == [2, 1, 3, 1]
