"""Tests for the conversion of JSONC, YAML and TOML files to JSON."""

import json
import tracemalloc

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.formats import from_toml, from_yaml
from onevalue.document.formats.conversion import SLOW_FORMAT_SIZE_MAX, Typing, json_of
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
    return parse_json(json_of(text.encode(), path))


def refusal(text: str, path: str) -> NoJsonError:
    with pytest.raises(NoJsonError) as caught:
        read(text, path)
    return caught.value


def check_refusals(path: str, first_line: str, cases: dict[str, str]) -> None:
    """Check that each case is refused with the given words, at its own last line."""
    for text, words in cases.items():
        error = refusal(f"{first_line}\n{text}\n", path)
        assert (words in error.what, error.line) == (True, 2 + text.count("\n")), (text, error.what)


class ConversionTests(SynchronousTestCase):
    def test_huge_yaml_and_toml_are_refused_unparsed(self):
        for path in ("a.yaml", "a.toml"):
            assert "over the limit" in refusal("#" * (SLOW_FORMAT_SIZE_MAX + 1), path).what

    def test_dense_json_is_not_parsed_before_its_size_is_checked(self):
        data = b"[" + b"[]," * 50_000 + b"0]"
        tracemalloc.start()
        try:
            assert json_of(data, "a.json") == data
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert peak < 10 * len(data)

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


class ExtensionTests(SynchronousTestCase):
    def test_another_format_under_an_unknown_name_gets_a_hint_about_extensions(self):
        for path, text in (
            ("/dev/fd/63", "shop:\n  a: 1"),
            (".env", "A=1"),
            ("a.properties", "# c\na=1"),
            ("-", "[a]"),
        ):
            assert "*.yaml" in refusal(text, path).what
        for path, text in (("a.json", "a: 1"), ("-", '{"a": ?}')):
            assert "*.yaml" not in refusal(text, path).what

    def test_a_toml_header_that_is_also_json_is_a_table(self):
        assert [read(text, "a.toml") for text in ('["a"]', '[["a"]]', "[1, 2]")] == [{"a": {}}, {"a": [{}]}, [1, 2]]


class AmbiguityTests(SynchronousTestCase):
    """Literals whose meaning depends on what is stored."""

    def read(self, text, stored, path="a.yaml"):
        doubts = []
        value = parse_json(json_of(text.encode(), path, Typing(lambda: stored, doubts.append)))
        return value, [each.line for each in doubts]

    def test_a_yaml_1_1_boolean_is_refused_where_a_boolean_is_stored(self):
        stored = {"shop": {"checkout": True}, "days": [True]}
        cases = [f"shop:\n  checkout: {word}" for word in ("off", "No", "ON", "y", "fAlse")]
        cases += ["\nd: &d off\nshop: {checkout: *d}", "\nd: &d {checkout: off}\nshop: {<<: *d}", "\ndays: [true, no]"]
        for text in cases:
            with pytest.raises(NoJsonError, match="line 2: a boolean is stored"):
                self.read(text, stored)

    def test_it_gets_a_warning_unless_a_string_is_certain(self):
        text = "country: no\nnew: off\nquoted: 'off'\nflag: {defaultVariant: off, targeting: {if: [a, on]}}\non: 1"
        value, lines = self.read(text, {"country": "se"})
        assert (value["country"], value["new"], value["flag"]["defaultVariant"], lines) == ("no", "off", "off", [2])

    def test_any_spelling_of_a_number_is_read_where_a_number_is_stored(self):
        for word, number in {"0.10": 0.1, "1_000": 1000, "+5": 5, "1e3": 1000.0}.items():
            assert is_same(self.read(f"a: {word}", {"a": 0.5})[0], {"a": number})
        assert self.read("a = [1.5, 0.10]\nb = 2.5", {"a": [1]}, "a.toml") == ({"a": [1.5, 0.1], "b": 2.5}, [])
        for word, stored in (("0644", 1), ("1.10", "1.9"), ("1.10", True)):
            with pytest.raises(NoJsonError):
                self.read(f"a: {word}", {"a": stored})

    def test_timestamps_are_the_strings_that_were_written(self):
        for word in ("2026-12-24", "2026-12-24T10:00:00.50Z", "2026-12-24 10:00:00+01:00", "10:00:00"):
            assert read(f"a: [{word}]", "a.yaml") == read(f"a = [{word}] # c", "a.toml") == {"a": [word]}


class JsoncTests(SynchronousTestCase):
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
    def test_unquoted_scalars_follow_the_core_schema(self) -> None:
        cases = {"True": True, "~": None, "": None, "-3": -3, "0": 0, "0x1F": 31, "0o17": 15, "1.0": 1.0, ".5": 0.5}
        cases |= {"1e-3": 0.001, "0.00001": 1e-5, "0.0": 0.0, '"1.10"': "1.10", '"\\ud83d\\ude00"': "😀"}
        cases |= {word: word for word in ("on", "off", "no", "12:30", "1.2.3", "v1.10", "2026-12", "8316e2a", "1_2")}
        for word, value in cases.items():
            assert is_same(read(f"on: {word}", "a.yaml"), {"on": value}), word

    def test_values_without_an_exact_json_form_are_rejected(self) -> None:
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
            "b: {404: c, '404': d}": "duplicate key",
            "'a': 2": "duplicate key",
            "b: {<<: {}, <<: {}}": "duplicate key",
            "b: {{ name }}": "key must be a string",
            "b: !Ref c": "remove !Ref",
            "b: !!set {c}": "remove !!set",
            'b: "\\ud800"': "surrogate",
            "---": "second document",
            "<<: 1": "mapping",
            "b:\n\xa0\xa0c: 1": "U+00A0",
        }
        check_refusals("a.yaml", "a: 1", cases)

    def test_a_key_is_the_string_that_was_written(self) -> None:
        keys = ["1001", "007", "1.10", "+49", "0x1F", "1e999", "1_000", "true", "NO", "null", "~", ".inf", "9" * 30]
        text = "".join(f"{key}: 1\n" for key in keys)
        assert json.loads(json_of(text.encode(), "a.yaml")) == dict.fromkeys(keys, 1)

    def test_syntax_errors_have_a_line(self) -> None:
        cases = {"b: c: d": "invalid YAML", "b: [1": "invalid YAML", 'b: "c': "invalid YAML", "b:\n\tc: 1": "tabs"}
        check_refusals("a.yaml", "a: 1", {**cases, "b: \x07": "control character", "b:1": "invalid YAML"})
        refusal('a: "\\UFFFFFFFF"', "a.yaml")

    def test_tabs_separate_tokens_and_stay_in_strings(self):
        text = 'a:\t1\t# c\nb:\t\n-\tx\ty\t\nc: "\t\\\t"\t\nd:\t|\t# c\n  x\ty\n  \tz\n'
        assert read(text, "a.yaml") == {"a": 1, "b": ["x\ty"], "c": "\t\t", "d": "x\ty\n\tz\n"}

    def test_a_block_scalar_may_start_with_a_line_of_spaces(self):
        for style in "|>":
            assert read(f"a: {style}\n \n  x\n", "a.yaml") == {"a": "\nx\n"}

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
    def test_keys_strings_and_comments_may_look_like_inexact_values(self) -> None:
        text = """1.10 = "1.10 \\" 1.10" # = 1.10
            a = [{2026-12-24 = '1.10', 007 = [+1_000, 0xff]}, '''1.10'''', \"""= 1.10\\\"""\"\", 1_0.5]
            [[2.10]]
        """
        listed = [{"2026-12-24": "1.10", "007": [1000, 255]}, "1.10'", '= 1.10""', 10.5]
        assert read(text, "a.toml") == {"1": {"10": '1.10 " 1.10'}, "a": listed, "2": {"10": [{}]}}

    def test_values_without_an_exact_json_form_are_rejected(self) -> None:
        cases = {
            "b = 1.10": "would be stored as 1.1",
            "b = [[1], # c\n{d = 1}, 1.10]": "would be stored as 1.1",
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

    def test_the_number_of_values_is_bounded(self):
        self.patch(from_toml, "VALUES_MAX", 2)
        assert read("a = '=,,,'\nb = [1, 2]", "a.toml") == {"a": "=,,,", "b": [1, 2]}
        for text in ("a = 1\nb = 1\nc = 1", "a = [1, 2, 3, 4]"):
            assert "more than 2" in refusal(text, "a.toml").what

    def test_dotted_keys_are_refused_before_they_exhaust_memory(self):
        many = "".join(f"k{n}{'.a' * 60} = 1\n" for n in range(2000))
        for text in ("a" + ".a" * 3000 + " = 1", "[a" + ' . "a"' * 3000 + "]", many):
            tracemalloc.start()
            try:
                what, peak = refusal(text, "a.toml").what, tracemalloc.get_traced_memory()[1]
            finally:
                tracemalloc.stop()
            assert ("more than" in what, peak < 4 << 20) == (True, True)
        assert read(f"a = '{'.a' * 100}' # {'.a' * 100}", "a.toml") == {"a": ".a" * 100}
