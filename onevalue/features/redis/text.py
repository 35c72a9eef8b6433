"""What the text of a SET means: JSON, or a text without quotes."""

import re
from codecs import BOM_UTF8
from typing import Final

from onevalue.common.errors import RemoteProtocolError, TooLargeError
from onevalue.features.redis.database import RefusalError
from onevalue.store.drafts import Drafts
from onevalue.store.state import State

_BEFORE_JSON = rb"(?:\s|\xc2\xa0|(?://|#)[^\n]*\n|/\*.*?\*/)*+"  # blanks, also those that do not break, and comments
_MEANT_AS_JSON = re.compile(_BEFORE_JSON + rb"""(?:'?[\[{]|"(?:[^"\\]|\\.)*+"\s*\Z)""", re.DOTALL)

_SPELLINGS: Final = {b"true": "true", b"false": "false", b"null": "null", b"none": "null", b"nil": "null"}
"""What programs write for the three words of JSON, in small letters."""


def parse_text(text: bytes, drafts: Drafts) -> State:
    """Read a value from a program that writes texts, JSON or a text without quotes. Return its draft.

    `42` is always a number. The versions `v1.2` and `1.10` are texts: as a number, `1.10` would come back as `1.1`.

    Raises:
        TooLargeError: as in `Drafts.of`.
        RefusalError: the text is broken JSON, or no UTF-8.
    """
    text = text.removeprefix(BOM_UTF8)  # some editors write this mark before JSON
    try:
        draft = drafts.read(text)
        if not isinstance(draft.whole, int | float) or draft.text == text.strip():
            return draft
    except TooLargeError:
        raise
    except RemoteProtocolError as error:
        if _MEANT_AS_JSON.match(text):
            hint = "If you mean a text, put it into quotes of its own, as '\"[text]\"'"
            raise RefusalError(f"ERR {error}. Nothing was written. {hint}") from None
    word = text.strip()
    if (meant := _SPELLINGS.get(word.lower())) is not None:
        shown = word.decode()
        raise RefusalError(f"ERR {shown} is no JSON: write {meant}, or '\"{shown}\"' for the text. Nothing was written")
    try:
        return drafts.of(text.decode())
    except UnicodeDecodeError as error:
        raise RefusalError(f"ERR a value is UTF-8, and this is none at byte {error.start}") from None
