"""Recognize examples that replace the whole value, from their text alone. This also covers those that no test runs."""

import re

_ASSIGNMENT = r"""['"]?\.\S*="""
_WHOLE_WRITE = re.compile(
    "|".join(
        [
            rf"onevalue (set|rollout) (?!--back|--from-conflict)(?!(.* )?{_ASSIGNMENT})\S",
            r"onevalue restore .*--overwrite",
            r"onevalue apply .*--overwrite \.(\s|$)",
            r"curl (?=.*(-X ?PUT|-T ))(?=.*/v1/value(?![/.]))",
            r"""PUT (?=.*/v1/rollout)(?=.*"next")(?!.*"old")""",
            r"curl .*/(set|notify)/\d",
            r"\b(onevalue|aio|client|cluster|nodes|db)\.set\(",
            r"\bSET (one)?value \S",
        ]
    )
)
_ON_PURPOSE = re.compile(r"--yes|--overwrite|--if-match|if_match|If-Match")
_ANY_WRITE = re.compile(r"onevalue (set|flag|apply|undo|restore|rollout|dismiss)\b|-X PATCH|\.patch\(")
_WARNING = re.compile(r"\*\*[^*]*\bwhole\s+document\b[^*]*\*\*")


def whole_writes(code: str) -> list[str]:
    """Return the lines that replace the whole value."""
    lines = code.replace("\\\n", " ").splitlines()
    return [line.strip() for line in lines if _WHOLE_WRITE.search(line)]


def harmful_writes(code: str) -> list[str]:
    """Return the whole writes that a node accepts even if they remove or revert the keys of other teams."""
    return [line for line in whole_writes(code) if _ON_PURPOSE.search(line)]


def writes(code: str) -> bool:
    return bool(_ANY_WRITE.search(code) or whole_writes(code))


def warns(introduction: str) -> bool:
    """Return whether a paragraph says in bold that the whole document is replaced, and what happens to the keys."""
    return bool(_WARNING.search(introduction) and re.search(r"\bkeys?\b", introduction))
