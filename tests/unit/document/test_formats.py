"""Tests for the conversion of JSONC, YAML and TOML files to JSON."""

import json

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.formats import from_yaml
from onevalue.document.formats.conversion import json_of
from onevalue.document.values import VALUE_DEPTH_MAX, Value, is_same, parse_json

SETTINGS = {"checkout": True, "limits": {"rps": 25, "share": 0.5}, "hosts": ["a", "b"], "note": "größer\n// #1\n"}

FILES = {
    "prod.json": '// shop\n{"checkout": true, /* a\nb */ "limits": {"rps": 25, "share": 0.5,},\n'
    '"hosts": ["a", "b", // last\n], "note": "größer\\n// #1\\n"}',
    "prod.yaml": "# shop\n---\ncheckout: true\nlimits:\n  rps: 25\n  share: 0.5\nhosts: [a, b]\n"
    "note: |\n  größer\n  // #1\n",
    "prod.toml": '# shop\ncheckout = true\nhosts = ["a", "b"]\nnote = """\ngrößer\n// #1\n"""\n'
    "[limits]\nrps = 25\nshare = 0.5",
}


def read(text: str, path: str) -> Value:
    """Parse the content of a file with this name."""
    return parse_json(json_of(text.encode(), path))


def refusal(text: str, path: str) -> NoJsonError:
    """Return the error that the content of a file causes."""
    with pytest.raises(NoJsonError) as caught:
        read(text, path)
    return caught.value


def check_refusals(path: str, first_line: str, cases: dict[str, str]) -> None:
    """Check that each case is refused with the given words, at its own last line."""
    for text, words in cases.items():
        error = refusal(f"{first_line}\n{text}\n", path)
        assert (words in error.what, error.line) == (True, 2 + text.count("\n")), (text, error.what)


class ConversionTests(SynchronousTestCase):
    """What all formats share."""

    def test_encodings_and_line_endings_do_not_matter(self) -> None:
        for path, text in FILES.items():
            for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be"):
                for newline in ("\n", "\r\n", "\r"):
                    data = text.replace("\n", newline).encode(encoding)
                    assert is_same(parse_json(json_of(data, path)), SETTINGS), (path, encoding, newline)

    def test_the_extension_selects_the_format(self) -> None:
        assert read("a: 1", "PROD.YML") == read("a = 1", "x.yaml/prod.toml") == {"a": 1}
        for path in ("prod.json", "prod", "prod.yaml.txt", "-"):
            refusal("a: 1", path)

    def test_valid_json_is_accepted_under_any_name(self) -> None:
        for path in FILES:
            assert read('{"price": 9.90}', path) == {"price": 9.9}

    def test_an_empty_file_is_refused(self) -> None:
        for path, comment in (("a.json", "// a"), ("a.yaml", "# a"), ("a.yaml", "---"), ("a.toml", "# a")):
            for text in ("", " \n", comment):
                assert "empty" in refusal(text, path).what

    def test_invalid_utf8_is_reported_with_its_line(self) -> None:
        with pytest.raises(NoJsonError, match="line 2: invalid UTF-8"):
            parse_json(json_of("a: 1\nb: größer\n".encode("latin-1"), "a.yaml"))


class JsoncTests(SynchronousTestCase):
    """JSON with comments and trailing commas."""

    def test_strings_are_kept(self) -> None:
        strings = ["http://a/*b*/", ",]", '\\",}', "\\"]
        assert read(json.dumps(strings) + " // c", "a.json") == strings

    def test_only_a_comma_after_a_value_is_trailing(self) -> None:
        for text in ("[,]", "{,}", "[1,,]", "[1,,,]", '{"a":,}', "1,", "[1/**/2]"):
            refusal(text, "a.json")

    def test_errors_keep_their_position(self) -> None:
        error = refusal("/* a\nb */ [1,\n/* c */ ?]", "a.json")
        assert (error.line, error.excerpt.index("?") - 4) == (3, len("/* c */ "))

    def test_an_unclosed_comment_is_refused(self) -> None:
        assert refusal("[1]\n/* a", "a.json").line == 2


class YamlTests(SynchronousTestCase):
    """YAML."""

    def test_unquoted_scalars_follow_the_core_schema(self) -> None:
        cases = {"True": True, "~": None, "": None, "-3": -3, "0": 0, "0x1F": 31, "0o17": 15, "1.0": 1.0, ".5": 0.5}
        cases |= {"1e-3": 0.001, "0.00001": 1e-5, "0.0": 0.0, '"1.10"': "1.10", '"\\ud83d\\ude00"': "😀"}
        cases |= {word: word for word in ("on", "off", "no", "12:30", "1.2.3", "v1.10", "2026-12", "8316e2a", "1_2")}
        for word, value in cases.items():
            assert is_same(read(f"on: {word}", "a.yaml"), {"on": value}), word

    def test_what_has_no_exact_json_form_is_refused(self) -> None:
        cases = {
            "b: 1.10": 'write 1.1. For a string, write "1.10"',
            "b: 8316e20": "would be stored as",
            "b: 0.12345678901234567891": "would be stored as",
            "b: 0644": "leading zero",
            "b: +4930123": "sign",
            "b: 1_000": "YAML 1.1",
            "b: 9223372036854775808": "64-bit",
            "b: " + "1" * 5000: "64-bit",
            "b: -.inf": "range",
            "b: 1e999": "range",
            "b: 1e-999": "range",
            "b: 2026-12-24": "date",
            "b: 2026-12-24T10:00:00Z": "date",
            "'a': 2": "duplicate key",
            "b: {<<: {}, <<: {}}": "duplicate key",
            "404: b": "key must be a string",
            "b: {{ name }}": "key must be a string",
            "b: !Ref c": "remove !Ref",
            "b: !!set {c}": "remove !!set",
            'b: "\\ud800"': "surrogate",
            "---": "second document",
            "<<: 1": "mapping",
            "b:\n\xa0\xa0c: 1": "U+00A0",
        }
        check_refusals("a.yaml", "a: 1", cases)

    def test_syntax_errors_have_a_line(self) -> None:
        cases = {"b: c: d": "invalid YAML", "b: [1": "invalid YAML", 'b: "c': "invalid YAML", "b:\n\tc: 1": "tabs"}
        check_refusals("a.yaml", "a: 1", {**cases, "b: \x07": "control character", "b:1": "invalid YAML"})
        refusal('a: "\\UFFFFFFFF"', "a.yaml")

    def test_yaml_1_1_is_refused(self) -> None:
        assert refusal("%YAML 1.1\n---\na: on", "a.yaml").line == 1
        assert read("%YAML 1.2\n---\na: on", "a.yaml") == {"a": "on"}

    def test_a_file_of_unquoted_text_is_refused(self) -> None:
        assert "key: value" in refusal("checkout=false\nrps=25", "a.yaml").what
        assert read("'closed'", "a.yaml") == "closed"

    def test_own_keys_and_earlier_merges_take_precedence(self) -> None:
        text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {x: 3, <<: [*a, *b]}\nd: {'<<': *a}"
        found = read(text, "a.yaml")
        assert (found["c"], found["d"]) == ({"x": 3, "y": 1, "z": 2}, {"<<": {"x": 1, "y": 1}})

    def test_an_alias_needs_a_complete_value(self) -> None:
        check_refusals("a.yaml", "a: &a 1", {"b: *.example": "anchor", "b: &a [*a]": "anchor"})

    def test_alias_expansion_is_bounded(self) -> None:
        levels = (f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]" for n in range(30))
        assert "aliases expand" in refusal("\n".join(["a0: &a0 lol", *levels]), "a.yaml").what

    def test_the_number_of_nodes_is_bounded(self) -> None:
        self.patch(from_yaml, "NODES_MAX", 3)
        assert read("[a, b]", "a.yaml") == ["a", "b"]
        assert "more than 3" in refusal("[a, b, c]", "a.yaml").what

    def test_depth_is_bounded(self) -> None:
        deepest = "- " * VALUE_DEPTH_MAX + "a"
        read(deepest, "a.yaml")
        for text in (f"- {deepest}", f"- &a\n {deepest[2:]}\n- [*a]"):
            assert "nested" in refusal(text, "a.yaml").what


class TomlTests(SynchronousTestCase):
    """TOML."""

    def test_keys_strings_and_comments_may_look_like_inexact_values(self) -> None:
        text = """1.10 = "1.10 \\" 1.10" # = 1.10
            a = [{2026-12-24 = '1.10', 007 = [+1_000, 0xff]}, '''1.10'''', \"""= 1.10\\\"""\"\", 1_0.5]
            [[2.10]]
        """
        listed = [{"2026-12-24": "1.10", "007": [1000, 255]}, "1.10'", '= 1.10""', 10.5]
        assert read(text, "a.toml") == {"1": {"10": '1.10 " 1.10'}, "a": listed, "2": {"10": [{}]}}

    def test_what_has_no_exact_json_form_is_refused(self) -> None:
        cases = {
            "b = 1.10": "would be stored as 1.1",
            "b = [[1], # c\n{d = 1}, 1.10]": "would be stored as 1.1",
            "b = {c = 2026-12-24}": "date",
            "b = 10:00:00": "time",
            "b = nan": "range",
            "b = -inf": "range",
            "b = 9223372036854775808": "64-bit",
            "b = " + "1" * 5000: "64-bit",
            "a = 2": "duplicate key",
        }
        check_refusals("a.toml", "a = 1", cases)

    def test_syntax_errors_have_a_line(self) -> None:
        check_refusals("a.toml", "a = 1", {"b = v1": "in quotes", "b: 1": "invalid TOML", "b = [1": "invalid TOML"})
        check_refusals("a.toml", "a = 1", {"b =\xa01": "U+00A0"})

    def test_depth_is_bounded(self) -> None:
        assert "nested" in refusal("a = " + "[" * 5000, "a.toml").what
