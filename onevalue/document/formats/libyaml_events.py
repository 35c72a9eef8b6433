"""Parse the syntax of ordinary YAML files with libyaml, which PyYAML ships, in a fraction of ruamel.yaml's time.

libyaml implements YAML 1.1, so it gets only the files that mean the same in 1.2. yaml_syntax.py is the reference: it
parses all other files, and words all errors.
"""

import re
from collections.abc import Iterator
from typing import Any

from ruamel.yaml import events

_VERSIONS_DIFFER = re.compile(
    r"""[\t\x85\u2028\u2029\ufeff] | \r(?!\n)                   # unusual whitespace
      | ^%                                                      # a directive
      | [&*][-\w]++[:?%@`]                                      # in 1.1, these characters end the name of an anchor
      | [|>][-+0-9]*+\#                                         # a comment that touches the header of a block scalar
      | [|>][-+0-9]*+\ *+(?:\#.*+)?\r?\n(?:\ *+\r?\n|\S)        # a block scalar that starts without indented text
    """,
    re.MULTILINE | re.VERBOSE,
)


class UnsupportedError(Exception):
    """libyaml is missing or has refused the file, or might read it differently from yaml_syntax.py."""


def libyaml_events_of(text: str) -> Iterator[Any]:
    """Yield what `yaml_syntax.events_of` would, or raise UnsupportedError at some point."""
    try:
        from yaml import CBaseLoader, YAMLError  # noqa: PLC0415  # a client may lack PyYAML, and PyYAML libyaml
    except ImportError:
        raise UnsupportedError from None
    if _VERSIONS_DIFFER.search(text):
        raise UnsupportedError
    try:
        for event in iter(CBaseLoader(text).get_event, None):
            yield _converted(event, text)
    except YAMLError, UnicodeError:
        raise UnsupportedError from None


def _converted(event: Any, text: str) -> Any:
    if getattr(event, "tag", None) is not None:
        raise UnsupportedError
    start = event.start_mark
    match type(event).__name__:
        case "ScalarEvent":
            return events.ScalarEvent(event.anchor, None, None, event.value, start, style=event.style)
        case "MappingStartEvent":
            if event.flow_style and text[event.end_mark.index - 1] != "{":  # a pair without braces, as in ["a":1]
                raise UnsupportedError
            return events.MappingStartEvent(event.anchor, None, None, start)
        case "SequenceStartEvent":
            return events.SequenceStartEvent(event.anchor, None, None, start)
        case "AliasEvent":
            return events.AliasEvent(event.anchor, start)
        case name:
            return getattr(events, name)(start)
