"""Descriptions, owners and allowed values from a JSON Schema."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.web.key_facts.schema_annotations import Annotations


def description(schema, *names, files=None):
    annotations = Annotations({"": schema, **(files or {})})
    for name in names:
        annotations = annotations.of(name)
    return annotations.get("description", str)


def about(text):
    return {"description": text}


class AnnotationTests(SynchronousTestCase):
    def test_properties_precede_patterns_and_additional_properties(self):
        schema = {
            "properties": {"rps_eu": about("named")},
            "patternProperties": {"^rps": about("pattern")},
            "additionalProperties": about("other"),
        }
        assert [description(schema, name) for name in ("rps_eu", "rps_us", "x")] == ["named", "pattern", "other"]

    def test_references_and_all_of_are_followed(self):
        schema = {"allOf": [{"properties": {"a": {"$ref": "#/$defs/a%20b~1c"}}}], "$defs": {"a b/c": about("found")}}
        assert description(schema, "a") == "found"

    def test_a_keyword_beside_a_reference_takes_precedence(self):
        assert description({"$ref": "#/$defs/a", **about("own"), "$defs": {"a": about("shared")}}) == "own"

    def test_a_reference_is_relative_to_its_file(self):
        files = {
            "teams/shop.json": {
                "properties": {"a": {"$ref": "../common.json#/a"}, "b": {"$ref": "#/b"}},
                "b": about("b"),
            },
            "common.json": {"a": about("a")},
        }
        assert [description({"$ref": "teams/shop.json"}, name, files=files) for name in "ab"] == ["a", "b"]

    def test_a_cycle_of_references_ends(self):
        schema = {"allOf": [{"$ref": "#"}], "additionalProperties": {"$ref": "#"}, **about("tree")}
        assert description(schema, "a", "b", "c") == "tree"

    def test_without_a_schema_nothing_is_known(self):
        assert Annotations({}).of("a").get("description", str) is None

    def test_boolean_and_odd_subschemas_have_no_annotations(self):
        for schema in (
            True,
            {"properties": {"a": True}, "additionalProperties": about("not for a")},
            {"properties": {"a": False}},
            {"additionalProperties": False},
            {"allOf": [True, None]},
            {"allOf": 7, "properties": ["a"], "patternProperties": "a"},
            {"properties": {"a": about(7)}},
            {"patternProperties": {"(?=a)": about("RE2 has no lookahead")}},
            *({"$ref": reference} for reference in (7, "#anchor", "#/missing", "missing.json")),
        ):
            assert description(schema, "a") is None, schema
