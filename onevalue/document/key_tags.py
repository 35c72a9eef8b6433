"""Key tags, which make a write conditional on single keys instead of the whole state.

A key tag is the hash of a key's value followed by its path, as in `b5bea41b6c623f7c.shop.sale`. A key that does not
exist has no hash.
"""

import re
from collections.abc import Collection
from typing import NamedTuple, Self

from onevalue.document.paths import Path, PathError, path_of, path_text, text_at
from onevalue.document.values import Value, tag_of

KEY_TAGS_MAX = 32  # per write
KEY_TAGS_SIZE_MAX = 800  # the bytes of key tags that a client sends; escaping them for a URL can triple that


class KeyTag(NamedTuple):
    path: Path
    value_tag: str

    @classmethod
    def of(cls, document: Value, path: Path) -> Self:
        text = text_at(path, document)
        return cls(path, "" if text is None else tag_of(text))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Raise PathError if the text is malformed."""
        found = re.fullmatch(r"([0-9a-f]{16})?(\..*)", text)
        if found is None:
            raise PathError("expected a hash and a path, such as b5bea41b6c623f7c.shop.sale")
        return cls(path_of(found[2]), found[1] or "")

    @property
    def text(self) -> str:
        return self.value_tag + path_text(self.path)

    def matches(self, document: Value) -> bool:
        return self == self.of(document, self.path)


def key_tags(document: Value, paths: Collection[Path]) -> tuple[str, ...]:
    """Return tags that cover these keys. Parents stand in for too many keys; () if even those do not fit a URL."""
    for depth in range(max(map(len, paths), default=0), 0, -1):
        keys = sorted({path[:depth] for path in paths})
        if len(keys) > KEY_TAGS_MAX:
            continue
        tags = tuple(KeyTag.of(document, key).text for key in keys)
        if len("".join(tags).encode()) <= KEY_TAGS_SIZE_MAX:
            return tags
    return ()
