"""Parse the syntax of YAML 1.2 with ruamel.yaml. from_yaml.py builds the value from the events."""

import re
from collections.abc import Iterator
from functools import cached_property
from itertools import count
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError
from ruamel.yaml.reader import Reader, ReaderError
from ruamel.yaml.scanner import Scanner

from onevalue.common.errors import NoJsonError
from onevalue.common.text.escaping import escape_controls
from onevalue.document.excerpts import located

_SEPARATING_TAB = re.compile(r"(^[ \t]+|\\\t)|\t", re.MULTILINE)  # neither indentation nor an escape
_SPACE_WITHOUT_CONTENT = re.compile(r"^[ \t]++(?=[#\n\0])", re.MULTILINE)  # the reader ends its buffer with NUL
_NEXT_INDENTATION = re.compile(r"(?:[ \t]*+\n)*+([ \t]*+)[^\0]")
_TAB_INDENTS = "invalid YAML: indent with spaces, not tabs"


def events_of(text: str) -> Iterator[Any]:
    """Yield the events of a file. Raise NoJsonError where it is malformed."""
    parser = YAML(typ="safe", pure=True)
    parser.Reader = _TabReader
    parser.Scanner = _BlockScanner
    try:
        yield from parser.parse(text)
    except MarkedYAMLError as error:
        raise _syntax_error(text, error) from None
    except ReaderError as error:
        raise located(text, error.position, "invalid YAML: remove this control character") from None
    except ValueError, OverflowError:  # from `chr`, in the library's scanner
        raise NoJsonError("invalid YAML: a \\U escape is beyond the range of Unicode") from None


class _TabReader(Reader):
    """Shows the scanner a space for each tab that separates tokens (YAML 1.2.2, 6.2), which it would refuse.

    Scalars keep their tabs, because the scanner copies them with `prefix`.
    """

    is_in_block_scalar = False

    @cached_property
    def _spaced_in_block(self) -> str:
        return _SEPARATING_TAB.sub(lambda found: found[1] or " ", self.buffer)

    @cached_property
    def _spaced(self) -> str:
        """Outside block scalars, a tab on an empty line or before a comment is not indentation either (6.6)."""
        return _SPACE_WITHOUT_CONTENT.sub(lambda found: " " * len(found[0]), self._spaced_in_block)

    def peek(self, index: int = 0) -> str:
        if self.is_in_block_scalar:
            return self._spaced_in_block[self.pointer + index]
        return self._spaced[self.pointer + index]


class _BlockScanner(Scanner):
    """Accepts a block scalar whose first line holds only spaces (8.1.1.1), which the library takes for indentation."""

    def scan_block_scalar(self, style: Any, rt: bool | None = False) -> Any:  # the library's
        reader = self.reader
        reader.is_in_block_scalar = True
        token = super().scan_block_scalar(style, rt)
        if reader.peek() == "\t" and self._seems_to_continue():
            raise located(reader.buffer[:-1], reader.pointer, _TAB_INDENTS)
        reader.is_in_block_scalar = False
        return token

    def _seems_to_continue(self) -> bool:
        """Return whether more of a scalar follows the tab that ended it. `# Title` would be dropped as a comment."""
        found = _NEXT_INDENTATION.match(self.reader.buffer, self.reader.pointer)
        return found is not None and ("\t" in found[1] or len(found[1]) > self.indent)

    def scan_block_scalar_indentation(self) -> Any:
        breaks = []
        while True:
            length = next(offset for offset in count() if self.reader.peek(offset) != " ")
            if self.reader.peek(length) != "\n":
                break
            self.reader.forward(length)
            breaks.append(self.scan_line_break())
        more, indent, end = super().scan_block_scalar_indentation()
        return breaks + more, indent, end


def _syntax_error(text: str, error: Any) -> NoJsonError:
    """Describe a parser error. If the input ends too early, point to the construct that is still open."""
    at = (error.problem_mark or error.context_mark).index
    if error.context_mark is not None and (not text[at:].strip() or "simple key" in error.context):
        at = error.context_mark.index
    if text[at : at + 1] == "\t":
        return located(text, at, _TAB_INDENTS)
    what = escape_controls(error.problem or error.context)
    return located(text, at, f"invalid YAML: {what}")
