"""Suggest the equivalent of commands and options from kubectl, etcdctl, consul, redis-cli and git.

For example, `onevalue set --file x.json` suggests `onevalue set @x.json`.
"""

import re
import shlex
from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from onevalue.cli.subcommand import printable

_COMMANDS: Final = (
    ("put write patch update create replace assign", "onevalue set VALUE"),
    ("apply import load restore upload", "onevalue set @FILE"),
    ("del delete rm remove unset clear drop", "onevalue set .KEY=null"),
    ("rollback revert reset", "onevalue undo"),
    ("log logs diff blame revisions versions", "onevalue history"),
    ("show read cat print dump export describe ls list keys-list", "onevalue get"),
    ("nodes hosts peers member node", "onevalue members"),
    ("info health ping top stat", "onevalue status"),
    ("subscribe follow tail exec lock", "onevalue watch"),
    ("start serve server agent daemon up", "onevalue run"),
    ("join", "onevalue run --join HOST"),
    ("leave forget evict kick", "onevalue force-leave NODE"),
    ("validate lint test verify", "onevalue check FILE"),
    ("keygen token login auth acl", "onevalue init"),
)
"""Commands of other tools, and their equivalents."""

_COMMON_OPTIONS: Final = (
    ("--host --hostname -H --server -s --endpoint --endpoints --addr --address --http-addr --node", "--url {HOST}"),
    ("--port -p", "--url HOST:{PORT}"),
    ("--cacert --cert-file --tls-ca", "--ca-file {FILE}"),
    ("--auth --password --pass -a --api-key", "--token-file FILE, or put the token in ONEVALUE_TOKEN"),
    ("-o --output --format -F --pretty", "--json"),
    ("-m --message", "it with a command that writes, such as `onevalue set`"),
)

_OPTIONS: Final = {
    "set": (
        ("-f --file --filename --from-file --input -i", "onevalue set @{FILE}"),
        ("--value --data -d --data-raw --body -v", "onevalue set {VALUE}"),
        ("--key -k --path --field", "onevalue set .{KEY}=VALUE"),
        ("--text --str -s --raw", "onevalue set --string {TEXT}"),
        ("--reason --comment --why --note --description", "-m {TEXT}"),
        ("--cas --modify-index --prev-rev --revision --version", "--if-match TAG"),
        ("--wait --sync --all --replicas", "--ack all"),
        ("--merge --patch --type", "onevalue set .KEY=VALUE, which keeps all other keys"),
        ("--dry-run --validate --check", "onevalue check FILE, which writes nothing"),
        ("--delete --remove --unset", "onevalue set .{KEY}=null"),
        ("-y --yes", "no option: `set` does not ask for confirmation"),
    ),
    "get": (
        ("--key -k --path --field", "onevalue get .{KEY}"),
        ("-w --watch -f --follow", "onevalue watch"),
        ("-r --print-value-only --plain --text --no-quotes", "--raw"),
        ("--rev --revision --version --all --history", "onevalue history"),
    ),
    "history": (
        ("-n --lines --max-count --number --last --tail --count", "--limit {N}"),
        ("-f --follow -w --watch", "onevalue watch"),
        ("-p --patch --diff", "no option: `history` always shows what each write changed"),
    ),
    "undo": (("--to-revision --revision --rev --version", "onevalue set --from-history {TAG}"),),
    "watch": (
        ("-f --follow -w --watch", "no option: `watch` always runs until you stop it"),
        ("-c --command --cmd --run --handler -x", "--exec PROGRAM"),
    ),
    "members": (("-w --watch", "watch -n 2 onevalue members"),),
    "status": (
        ("-w --watch -f --follow", "watch -n 2 onevalue status"),
        ("-v --verbose --detailed -a", "--all"),
        ("-q --quiet --silent", "--check"),
    ),
}
"""Options of other tools and their equivalents, per subcommand. The option's argument replaces {NAME}."""

_WITHOUT_ARGUMENTS = ("members", "status")  # an argument to these can only be a host

_PLACEHOLDER = re.compile(r"\{([A-Z]+)\}")


def command_meant(word: str) -> str | None:
    """Return the equivalent of another tool's command, or None."""
    return next((command for words, command in _COMMANDS if word.lower() in words.split()), None)


def option_meant(subcommand: str, unknown: Sequence[str], words: Sequence[str]) -> str:
    """Return a suggestion for the first unknown option that has an equivalent, or "".

    Args:
        subcommand: such as `set`.
        unknown: the unrecognized arguments.
        words: all arguments of the subcommand.
    """
    for option in unknown:
        name, _, value = option.partition("=") if option.startswith("--") else (option[:2], "", option[2:])
        tables = (*_OPTIONS.get(subcommand, ()), *_COMMON_OPTIONS)
        advice = next((advice for names, advice in tables if name in names.split()), None)
        if advice is not None:
            return f". Use {_filled(advice, value or _word_after(option, words))}"
        if subcommand in _WITHOUT_ARGUMENTS and not option.startswith("-"):
            return f". To query another host: --url {shlex.quote(printable(option))}"
    return _unquoted_message(unknown, words)


def _unquoted_message(unknown: Sequence[str], words: Sequence[str]) -> str:
    """Suggest quoting an unquoted message such as `-m INC 412`, or return ""."""
    for start in (number for number, word in enumerate(words, 1) if word in {"-m", "--message"}):
        reason = [*takewhile(lambda word: not word.startswith("-"), words[start:])]
        if reason[1:] == list(unknown):
            return f". Quote the message: -m {shlex.quote(printable(' '.join(reason)))}"
    return ""


def _word_after(option: str, words: Sequence[str]) -> str:
    """Return the argument after an option, or ""."""
    following = words[words.index(option) + 1 :] if option in words else ()
    return following[0] if following and not following[0].startswith("-") else ""


def _filled(advice: str, value: str) -> str:
    """Substitute the option's value, if any, into a suggestion."""
    if not value:
        return _PLACEHOLDER.sub(r"\1", advice)
    value = printable(value)
    if "{KEY}" in advice:
        value = value.removeprefix(".")
    return _PLACEHOLDER.sub(lambda _: shlex.quote(value), advice)
