"""Say how this command does what people type by the habits of kubectl, etcdctl, consul, redis-cli and git.

So `onevalue set --file x.json` hears of `onevalue set @x.json`, and `onevalue del` of `onevalue set .PART=null`.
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
    ("del delete rm remove unset clear drop", "onevalue set .PART=null"),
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
"""Commands of other programs, and what does the same here."""

_ANY_VERB: Final = (
    ("--host --hostname -H --server -s --endpoint --endpoints --addr --address --http-addr --node", "--url {HOST}"),
    ("--port -p", "--url HOST:{PORT}"),
    ("--cacert --cert-file --tls-ca", "--ca-file {FILE}"),
    ("--auth --password --pass -a --api-key", "--token-file FILE, or put the token into ONEVALUE_TOKEN"),
    ("-o --output --format -F --pretty", "--json"),
    ("-m --message", "it behind `onevalue set`, which writes"),
)

_OPTIONS: Final = {
    "set": (
        ("-f --file --filename --from-file --input -i", "onevalue set @{FILE}"),
        ("--value --data -d --data-raw --body -v", "onevalue set {VALUE}"),
        ("--key -k --path --field", "onevalue set .{PART}=VALUE"),
        ("--text --str -s --raw", "onevalue set --string {TEXT}"),
        ("--reason --comment --why --note --description", "-m {TEXT}"),
        ("--cas --modify-index --prev-rev --revision --version", "--if-match TAG"),
        ("--wait --sync --all --replicas", "--ack all"),
        ("--merge --patch --type", "onevalue set .PART=VALUE, which leaves all other parts"),
        ("--dry-run --validate --check", "onevalue check FILE, which writes nothing"),
        ("--delete --remove --unset", "onevalue set .{PART}=null"),
        ("-y --yes", "nothing in its place: `set` does not ask"),
    ),
    "get": (
        ("--key -k --path --field", "onevalue get .{PART}"),
        ("-w --watch -f --follow", "onevalue watch"),
        ("-r --print-value-only --plain --text --no-quotes", "--raw"),
        ("--rev --revision --version --all --history", "onevalue history"),
    ),
    "history": (
        ("-n --lines --max-count --number --last --tail --count", "--limit {N}"),
        ("-f --follow -w --watch", "onevalue watch"),
        ("-p --patch --diff", "nothing in its place: `history` shows what each write changed"),
    ),
    "undo": (("--to-revision --revision --rev --version", "onevalue set --from-history {TAG}"),),
    "watch": (
        ("-f --follow -w --watch", "nothing in its place: `watch` goes on until you stop it"),
        ("-c --command --cmd --run --handler -x", "--exec PROGRAM"),
    ),
    "members": (("-w --watch", "watch -n 2 onevalue members"),),
    "status": (
        ("-w --watch -f --follow", "watch -n 2 onevalue status"),
        ("-v --verbose --detailed -a", "--all"),
        ("-q --quiet --silent", "--check"),
    ),
}
"""For each verb: options of other programs, and what to write here. The word behind the option stands for {NAME}."""

_OF_ALL_HOSTS = ("members", "status")  # so a word behind them can only be a host

_PLACE = re.compile(r"\{([A-Z]+)\}")


def command_meant(word: str) -> str | None:
    """Return the command that does what `word` does in other programs; None if none is known."""
    return next((command for words, command in _COMMANDS if word.lower() in words.split()), None)


def option_meant(verb: str, unknown: Sequence[str], words: Sequence[str]) -> str:
    """Return ". Write ..." for the first unknown option that has another name here; "" if there is none.

    Args:
        verb: the verb, such as `set`.
        unknown: what the verb does not know.
        words: all that was typed behind the verb.
    """
    for option in unknown:
        name, _, value = option.partition("=") if option.startswith("--") else (option[:2], "", option[2:])
        tables = (*_OPTIONS.get(verb, ()), *_ANY_VERB)
        advice = next((advice for names, advice in tables if name in names.split()), None)
        if advice is not None:
            return f". Write {_filled(advice, value or _word_behind(option, words))}"
        if verb in _OF_ALL_HOSTS and not option.startswith("-"):
            return f". To ask the node of a host: --url {shlex.quote(printable(option))}"
    return _torn_reason(unknown, words)


def _torn_reason(unknown: Sequence[str], words: Sequence[str]) -> str:
    """Return how to write `-m INC 412`, whose last word is unknown; "" if this is no such case."""
    for start in (number for number, word in enumerate(words, 1) if word in {"-m", "--message"}):
        reason = [*takewhile(lambda word: not word.startswith("-"), words[start:])]
        if reason[1:] == list(unknown):
            return f". A reason is one argument: -m {shlex.quote(printable(' '.join(reason)))}"
    return ""


def _word_behind(option: str, words: Sequence[str]) -> str:
    """Return the word that follows an option; "" if there is none."""
    behind = words[words.index(option) + 1 :] if option in words else ()
    return behind[0] if behind and not behind[0].startswith("-") else ""


def _filled(advice: str, value: str) -> str:
    """Return an advice with the value of the option in its place, if there is one."""
    if not value:
        return _PLACE.sub(r"\1", advice)
    value = printable(value)
    if "{PART}" in advice:
        value = value.removeprefix(".")
    return _PLACE.sub(lambda _: shlex.quote(value), advice)
