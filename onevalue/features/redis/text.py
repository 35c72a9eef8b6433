"""Interpret the argument of SET as either JSON or an unquoted string."""

import re
from codecs import BOM_UTF8
from typing import Final

from onevalue.common.errors import RemoteProtocolError, TooLargeError
from onevalue.features.redis.database import RefusalError
from onevalue.store.drafts import Drafts
from onevalue.store.state import State

_BEFORE_JSON = rb"(?:\s|\xc2\xa0|(?://|#)[^\n]*\n|/\*.*?\*/)*+"  # whitespace, no-break spaces and comments
_MEANT_AS_JSON = re.compile(_BEFORE_JSON + rb"""(?:'?[\[{]|"(?:[^"\\]|\\.)*+"\s*\Z)""", re.DOTALL)

_SPELLINGS: Final = {b"true": "true", b"false": "false", b"null": "null", b"none": "null", b"nil": "null"}
"""How various languages spell the JSON literals, in lowercase."""


def parse_text(text: bytes, drafts: Drafts) -> State:
    """Parse JSON or an unquoted string, and return a draft state.

    `42` is always a number. Versions such as `v1.2` and `1.10` are strings: as a number, `1.10` would read back as
    `1.1`.

    Raises:
        TooLargeError: as in `Drafts.of`.
        RefusalError: the input is malformed JSON, or is not UTF-8.
    """
    text = text.removeprefix(BOM_UTF8)  # some editors add a byte order mark
    try:
        draft = drafts.read(text)
        if not isinstance(draft.whole, int | float) or draft.text == text.strip():
            return draft
    except TooLargeError:
        raise
    except RemoteProtocolError as error:
        if _MEANT_AS_JSON.match(text):
            hint = "To write a string, add JSON quotes, as in '\"[text]\"'"
            raise RefusalError(f"ERR {error}. Nothing was written. {hint}") from None
    word = text.strip()
    if (meant := _SPELLINGS.get(word.lower())) is not None:
        shown = word.decode()
        raise RefusalError(f"ERR {shown} is not JSON: use {meant}, or '\"{shown}\"' for a string. Nothing was written")
    try:
        return drafts.of(text.decode())
    except UnicodeDecodeError as error:
        raise RefusalError(f"ERR invalid UTF-8 at byte {error.start}") from None
