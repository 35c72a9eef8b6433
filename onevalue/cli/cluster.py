"""The verbs about the cluster: `members`, `query`, `event`, `force-leave` and `keys`."""

import argparse
import base64
import getpass
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, TextIO
from urllib.parse import urlencode

from onevalue.cli.fleet import ANSWERS_TIME_S, fleet_of, print_problems
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.subcommand import (
    Exit,
    Subcommand,
    UsageError,
    cell,
    path_in,
    seconds,
    standard_input,
    table,
    within,
)
from onevalue.cli.terminal import Style, json_for, styled, write_json
from onevalue.client.responses import Document, Response, document_of
from onevalue.common.errors import ClientError, RefusedError, RemoteProtocolError
from onevalue.common.key_text import decode_key, encode_key
from onevalue.common.limits import QUERY_TIME_MAX_S
from onevalue.common.members import CALLS_TAG, CLUSTER_TAG, KEYS_TAG, VERSION_TAG, reported_version
from onevalue.common.text_files import text_of

PAYLOAD_SIZE_MAX = 65536
"""Largest payload on standard input, in bytes. Nodes take less, and say how much."""

KEYS_TIME_MAX_S = 25.0
"""Seconds that all members together have to answer a request about keys."""

KEY_INPUT_SIZE_MAX = 16384
"""Largest key on standard input, in bytes, with comments. Key files have the same limit."""


def add_members_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `members`."""
    parser.description = """\
List the members of the cluster, also those that have failed or left, and how long a message takes to each and back.
Then say what is wrong with the hosts.

  onevalue members
  onevalue members --rtt-from n2     round trips from n2 instead of this node"""
    parser.add_argument("--rtt-from", metavar="NAME", help="show the round trips from this member")
    add_node_options(parser)


def members(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    """List the members."""
    query = "" if options.rtt_from is None else "?" + urlencode({"rtt_from": options.rtt_from})
    nodes = nodes_of(options)
    document = document_of(nodes.read(f"/v1/members{query}"))
    if options.json:
        write_json(document, out)
        return Exit.DONE
    out.write(_members_table(document, out))
    out.flush()  # the hosts may take a moment to answer
    with suppress(ClientError, RemoteProtocolError):  # the list is complete without
        problems = fleet_of(nodes, ANSWERS_TIME_S).problems
        if not out.isatty():  # scripts would take "n3 is down" for one more member, and the table shows it
            names = {cell(member.get("name")) for member in document["members"]}
            problems = tuple(each for each in problems if each.text.partition(" ")[0] not in names)
        print_problems(problems, out)
    return Exit.DONE


def _members_table(document: Document, out: TextIO) -> str:
    """Return a line for each member. On a terminal, the version has a column, and members that have failed are red."""
    members = _objects(document.get("members"))
    named = out.isatty()  # scripts count the columns of a pipe, and find the version among the tags
    versions = [[_version(member.get("tags"))] if named else [] for member in members]
    rows = [
        (
            cell(member.get("name")),
            f"{cell(member.get('address'))}:{cell(member.get('port'))}",
            cell(member.get("status")) + (" (suspect)" if member.get("suspect") else ""),
            _milliseconds(member.get("rtt_s")),
            cell(member.get("http")),
            *version,
            _tags(member.get("tags"), without=(CALLS_TAG, KEYS_TAG, CLUSTER_TAG, *([VERSION_TAG] if named else []))),
        )
        for member, version in zip(members, versions, strict=True)
    ]
    columns = ("NAME", "ADDRESS", "STATUS", "ROUND TRIP", "HTTP", *(["VERSION"] if named else []), "TAGS")
    head, *lines = table(columns, rows).splitlines()
    shown = [
        styled(line, Style.BAD, out) if member.get("status") == "failed" else line
        for line, member in zip(lines, members, strict=True)
    ]
    return "\n".join([head, *shown, ""])


def _milliseconds(rtt_s: object) -> str:
    return f"{1000 * rtt_s:.2f} ms" if isinstance(rtt_s, int | float) else "-"


def _version(tags: object) -> str:
    return cell((reported_version(tags) if isinstance(tags, dict) else None) or "-")


def _tags(tags: object, *, without: Sequence[str]) -> str:
    if not isinstance(tags, dict):
        return "-"
    last = sorted(tags, key=VERSION_TAG.__eq__)  # scripts count the others from the left
    return " ".join(f"{cell(name)}={cell(tags[name])}" for name in last if name not in without) or "-"


def add_query_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `query`."""
    parser.usage = "%(prog)s NAME [PAYLOAD] [options]"
    parser.description = """\
Ask all members a question, as `serf query` does, and print their answers.

  onevalue query onevalue            which member has which value (every node answers this)
  onevalue query load --node n2      ask only n2"""
    parser.add_argument("name", metavar="NAME", help="name of the query")
    parser.add_argument(
        "payload", nargs="?", default="", metavar="PAYLOAD", help="text to send with it; - reads it from standard input"
    )
    parser.add_argument("--ack", action="store_true", help="also list the members that have received the query")
    parser.add_argument("--node", action="append", metavar="NAME", help="ask only this member (may be repeated)")
    parser.add_argument(
        "--tag", action="append", metavar="NAME=REGEX", help="ask only members with such a tag (may be repeated)"
    )
    parser.add_argument(
        "--query-timeout",
        type=within(seconds, 0, QUERY_TIME_MAX_S),
        metavar="S",
        help=f"seconds to wait for answers, at most {QUERY_TIME_MAX_S:g} (default: by the size of the cluster)",
    )
    parser.add_argument(
        "--relay-factor", type=int, metavar="N", help="have each answer also sent by way of N other members"
    )
    add_node_options(parser)


def query(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    """Ask all members a question, and print their answers."""
    body = {
        "name": options.name,
        **_payload(options.payload),
        "nodes": options.node,
        "tags": None if options.tag is None else dict(map(_tag, options.tag)),
        "ack": options.ack or None,
        "relay_factor": options.relay_factor,
        "timeout_s": options.query_timeout,
    }
    document = document_of(nodes_of(options, writes=True).ask("/v1/query", body, QUERY_TIME_MAX_S))
    out.write(json_for(document, out) if options.json else _answers_table(document, acks=options.ack))
    return Exit.DONE


def _tag(text: str) -> tuple[str, str]:
    name, equals, pattern = text.partition("=")
    if not (name and equals):
        raise UsageError(f"--tag {text!r} is no tag. Write NAME=REGEX")
    return name, pattern


def _answers_table(document: Document, *, acks: bool) -> str:
    rows = [
        (cell(answer.get("from")), cell(answer.get("payload", answer.get("payload_base64"))))
        for answer in _objects(document.get("answers"))
    ]
    return table(("FROM", "ANSWER"), rows) + (f"heard by: {cell(document.get('acks'))}\n" if acks else "")


def add_event_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `event`."""
    parser.usage = "%(prog)s NAME [PAYLOAD] [options]"
    parser.description = """\
Send a user event to all members, as `serf event` does.

  onevalue event deploy 7"""
    parser.add_argument("name", metavar="NAME", help="name of the event")
    parser.add_argument(
        "payload", nargs="?", default="", metavar="PAYLOAD", help="text to send with it; - reads it from standard input"
    )
    parser.add_argument(
        "--coalesce", action="store_true", help="let receivers skip all but the last event of the same name"
    )
    add_node_options(parser)


def event(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    """Send a user event to all members."""
    body = {"name": options.name, **_payload(options.payload), "coalesce": options.coalesce or None}
    document = document_of(nodes_of(options, writes=True).post("/v1/event", body, "the event was sent"))
    out.write(json_for(document, out) if options.json else f"sent {cell(document.get('sent'))}\n")
    return Exit.DONE


def _payload(text: str) -> dict[str, str]:
    """Return the payload as a field of a request's body; no field if it is empty."""
    if text != "-":
        return {"payload": text} if text else {}
    return {"payload_base64": base64.b64encode(standard_input(PAYLOAD_SIZE_MAX)).decode()}


def add_force_leave_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `force-leave`."""
    parser.usage = "%(prog)s NAME [options]"
    parser.description = """\
Count a failed member as one that has left, because it will not come back.

  onevalue force-leave n3
  onevalue force-leave n3 --prune    also take it off the list of members"""
    parser.add_argument("name", metavar="NAME", help="name of the member")
    parser.add_argument("--prune", action="store_true", help="forget the member altogether")
    add_node_options(parser)


def force_leave(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    """Count a failed member as one that has left."""
    body = {"name": options.name, "prune": options.prune or None}
    document = document_of(nodes_of(options, writes=True).post("/v1/force-leave", body, "it was done"))
    done = f"{cell(document.get('name'))} {'is forgotten' if options.prune else 'counts as left'}\n"
    out.write(json_for(document, out) if options.json else done)
    return Exit.DONE


def add_keys_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `keys`."""
    parser.usage = "%(prog)s {list,install,use,remove} [options]"
    parser.description = """\
List or change the encryption keys of the cluster. Run this on the host of a node. To replace old.key by new.key:

  onevalue keys install --key-file new.key     all members accept the new key
  onevalue keys use --key-file new.key         all members encrypt with it
  onevalue keys remove --key-file old.key      no member accepts the old key any more
  onevalue keys list                           a fingerprint of each key, and how many members have it"""
    parser.add_argument("action", choices=("list", "install", "use", "remove"), help="what to do")
    parser.add_argument(
        "--key-file", type=path_in, metavar="FILE", help="file with the key (default: read the key from standard input)"
    )
    parser.add_argument(
        "--force", action="store_true", help="remove the key even though some members have failed, and will miss it"
    )
    add_node_options(parser)


def keys(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """List or change the encryption keys of the cluster."""
    try:
        document = document_of(_ask_about_keys(options))
    except RefusedError as error:
        err.writelines(f"{name}: {text}\n" for name, text in _messages(error.document))
        why = str(error).replace('"force": true', "--force")  # the node's text is for users of HTTP
        raise RefusedError(why, error.status, error.document) from None
    out.write(json_for(document, out) if options.json else _keys_text(options.action, document))
    return Exit.DONE


def _ask_about_keys(options: argparse.Namespace) -> Response:
    if options.action == "list":
        if options.key_file is not None:
            raise UsageError("keys list takes no --key-file")
        return nodes_of(options).read("/v1/keys", KEYS_TIME_MAX_S)
    nodes = nodes_of(options, writes=True)
    body = {"key": _key(options.key_file), "force": options.force or None}
    return nodes.post(f"/v1/keys/{options.action}", body, "all members did it", KEYS_TIME_MAX_S)


def _key(path: Path | None) -> str:
    """Return the key from a file or standard input. No option takes a key: other users can see the command line."""
    if path is not None:
        from onevalue.common.secret_files import key_file  # noqa: PLC0415  # it loads Twisted

        found = key_file(path).read()
        if len(found) != 1:
            raise UsageError(f"--key-file: {path} holds {len(found)} keys. Put the one that you mean into its own file")
        return encode_key(found[0])
    try:
        return encode_key(decode_key(getpass.getpass("key: ").strip() if sys.stdin.isatty() else _key_line()))
    except ValueError as error:  # its text never shows the key
        raise UsageError(f"standard input: {error}") from None


def _key_line() -> str:
    """Return the only line of standard input that is no comment. Raise ValueError if there are more."""
    data = sys.stdin.buffer.read(KEY_INPUT_SIZE_MAX + 1)
    if len(data) > KEY_INPUT_SIZE_MAX:
        raise ValueError(f"more than {KEY_INPUT_SIZE_MAX} bytes. Give the one key that you mean")
    lines = [line.strip() for line in text_of(data, "replace").split("\n")]
    found = [line for line in lines if line and not line.startswith("#")]
    if len(found) > 1:
        raise ValueError(f"it holds {len(found)} keys. Give the one that you mean")
    return found[0] if found else ""


def _keys_text(action: str, document: Document) -> str:
    counts, primary_counts = document.get("keys"), document.get("primary_keys")
    if not isinstance(counts, dict) or not isinstance(primary_counts, dict):
        raise RemoteProtocolError("the answer has no keys")
    if action != "list":
        return f"done by all {cell(document.get('nodes'))} members\n"
    primary = {
        key: cell(primary_counts.get(key, 0)) if primary_counts else "unknown" for key in counts
    }  # a Serf agent may not say
    rows = [(cell(key), cell(count), primary[key]) for key, count in counts.items()]
    return table(("KEY", f"MEMBERS (OF {cell(document.get('nodes'))})", "PRIMARY OF"), rows)


def _messages(document: Document) -> list[tuple[str, str]]:
    """Return the members that did not do it, each with its reason."""
    messages = document.get("messages")
    return [(cell(name), cell(text)) for name, text in messages.items()] if isinstance(messages, dict) else []


def _objects(obj: Any) -> Sequence[Mapping[str, Any]]:
    if not isinstance(obj, list) or not all(isinstance(each, dict) for each in obj):
        raise RemoteProtocolError("the answer has no list of objects where one should be")
    return obj


MEMBERS = Subcommand(add_members_options, members)
QUERY = Subcommand(add_query_options, query)
EVENT = Subcommand(add_event_options, event)
FORCE_LEAVE = Subcommand(add_force_leave_options, force_leave)
KEYS = Subcommand(add_keys_options, keys)
