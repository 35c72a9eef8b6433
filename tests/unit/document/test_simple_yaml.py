"""The quick YAML parser gives the library's events, or declines."""

import random

import pytest
from ruamel.yaml import events
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.formats.from_yaml import library_events, parse_yaml
from onevalue.document.formats.simple_yaml import NotSimpleError, simple_events

SAMPLE = """\
# flags
---
shop:
  nav:  # a comment
    description: See http://x.example/a#b, or [the "wiki"] - größer
    enabled_for: {percent: 10%, users: [ann, "b c", 'd', ], none: {}}

  "a b": -1.5
  empty:
  hosts:
  - a
  - name: 'b'
    ports:
      - [80]
    <<: {x: off}
$last:
"""

PIECES = (*" \n:-#,[]{}'\"\\&*!|>?%@`~.a1\t\xa0\x85\u2028", ": ", "- ", " #", "\n  ", "\n- ", "---", "...", "\n  b")


def described(parsed):
    """Return what from_yaml.py reads of each event."""
    found = []
    for event in parsed:
        if isinstance(event, events.ScalarEvent):
            position = event.value and event.start_mark.index
            found.append((event.value, event.style, event.anchor, event.tag, position))
        elif isinstance(event, events.CollectionStartEvent):
            found.append((type(event), event.anchor, event.tag, event.start_mark.index))
        elif isinstance(event, events.CollectionEndEvent):
            found.append("end")
        else:
            found.append(type(event))
    return found


def mutated(rng):
    lines = SAMPLE.splitlines(keepends=True)
    first = rng.randrange(len(lines))
    text = "".join(lines[first : first + rng.randint(1, 8)])
    for _ in range(rng.randint(1, 3)):
        at = rng.randint(0, len(text))
        text = text[:at] + rng.choice(("", *PIECES)) + text[at + rng.randint(0, 2) :]
    return text


def count_agreements(count, seed):
    """Compare the parsers on mutations of the sample. Return how many of those the quick one accepted."""
    rng = random.Random(seed)
    accepted_count = 0
    for _ in range(count):
        text = mutated(rng)
        try:
            quick = described(simple_events(text))
        except NotSimpleError:
            continue
        assert quick == described(library_events(text)), text
        accepted_count += 1
    return accepted_count


class SimpleYamlTests(SynchronousTestCase):
    def test_common_forms_give_the_events_of_the_library(self):
        assert described(simple_events(SAMPLE)) == described(library_events(SAMPLE))

    def test_whatever_is_accepted_gives_the_events_of_the_library(self):
        assert count_agreements(3000, seed=1) > 300

    def test_a_scalar_is_not_judged_before_its_continuation(self):
        assert parse_yaml("a: 007\n  b\n") == {"a": "007 b"}

    def test_a_key_that_is_too_long_for_yaml_is_left_to_the_library(self):
        with pytest.raises(NotSimpleError):
            list(simple_events("a" * 1100 + ": 1"))
