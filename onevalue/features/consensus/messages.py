"""JSON encoding of `POST /strict` (calls, replies and forwarded operations) and of the stored vote.

    {"name": "n1", "era": 1, "do": "prepare", "ballot": 7, "names": ["n1", "n2", "n3"]}

Input from other nodes is validated here: every decoder raises RemoteProtocolError if it is malformed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from onevalue.common.errors import InDoubtError, NotReadyError, RemoteProtocolError
from onevalue.common.protocol.voters import VOTERS_MAX
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import SMALL_SIZE_MAX, WHOLE_SIZE_MAX, Value, canonical, require_size
from onevalue.features.consensus.register import (
    Accept,
    Call,
    EnterEpoch,
    Epoch,
    Prepare,
    Proposal,
    Read,
    Vote,
    Voter,
    VoterReply,
)
from onevalue.features.consensus.rounds import OPERATIONS_MAX, Operation, OperationResult
from onevalue.replication.feature_calls import RESPONSE_SIZE_MAX
from onevalue.replication.sync_messages import load_json
from onevalue.store.crdt.registers import diff, overlay, patch_from_json, patch_to_json
from onevalue.store.state import EPOCH_SIZE, ORIGIN_LENGTH_MAX, State, is_text, state_from_json
from onevalue.store.store import Condition

TAGS_MAX = 20  # maximum number of tags in the condition of a forwarded write

PATCHES_SIZE_MIN = 4096
"""Bytes for reverse patches that fit beside the largest value, in a response that every release accepts."""

type _Object = dict[str, Value]


@dataclass(frozen=True, slots=True)
class IncomingCall:
    """A call, with the name and epoch of the caller."""

    name: str
    epoch: int
    call: Call


@dataclass(frozen=True, slots=True)
class Forwarded:
    """Operations forwarded to the leader. `turn` is the nonce from the leader's previous response."""

    name: str
    turn: str
    operations: Sequence[Operation]


# Calls and replies --------------------------------------------------------------------------------------------------


def encode_call(incoming: IncomingCall) -> bytes:
    head: _Object = {"name": incoming.name, "era": incoming.epoch}
    match incoming.call:
        case Read():
            return canonical({**head, "do": "look"})
        case Prepare(ballot, names):
            return canonical({**head, "do": "prepare", "ballot": ballot, "names": list(names)})
        case Accept(ballot, proposal, names):
            more: _Object = {"ballot": ballot, "names": list(names), "proposal": _proposal_json(proposal)}
            return canonical({**head, "do": "accept", **more})
        case EnterEpoch(epoch):
            return canonical({**head, "do": "enter", "begins": _epoch_json(epoch)})


def decode_call(body: bytes) -> IncomingCall | Forwarded:
    obj = _object(load_json(body, "a call"), "a call")
    name = _string(obj, "name")
    do = obj.get("do")
    if do == "hand":
        return Forwarded(name, _string(obj, "turn", least=0), _operations(obj.get("operations")))
    epoch = _number(obj, "era")
    call: Call
    match do:
        case "look":
            call = Read()
        case "prepare":
            call = Prepare(_number(obj, "ballot"), _names(obj))
        case "accept":
            call = Accept(_number(obj, "ballot"), _proposal(obj.get("proposal")), _names(obj))
        case "enter":
            call = EnterEpoch(_epoch(obj.get("begins")))
        case _:
            raise RemoteProtocolError("`do` must be look, prepare, accept, enter or hand")
    return IncomingCall(name, epoch, call)


def encode_reply(reply: VoterReply, incoming: IncomingCall) -> bytes:
    """Encode a reply. It includes the full epoch only if the caller is in an older one."""
    vote = reply.vote
    obj: _Object = {"yes": reply.yes, "disk": reply.disk, "why": reply.why, "era": vote.epoch.number}
    if vote.epoch.number > incoming.epoch:
        return canonical({**obj, "begins": _epoch_json(vote.epoch)})
    obj |= {"promised": vote.promised, "ballot": vote.ballot}
    if vote.proposal is None or isinstance(incoming.call, Accept):
        obj["proposal"] = None
    else:
        obj["proposal"] = _proposal_json(vote.proposal)
    return canonical(obj if reply.state is None else {**obj, "state": reply.state.to_json()})


def decode_reply(body: bytes, known: Epoch) -> VoterReply:
    """Decode a voter's reply. `known` is the epoch in which the call was made."""
    obj = _object(load_json(body, "a response", RESPONSE_SIZE_MAX), "a response")
    number = _number(obj, "era")
    if number > known.number:
        epoch = _epoch(obj.get("begins"))
    elif number == known.number:
        epoch = known
    else:  # for an older epoch, only the number matters
        epoch = Epoch(base=State(Generation(number * EPOCH_SIZE), None))
    proposal = None if obj.get("proposal") is None else _proposal(obj["proposal"])
    promised, ballot = (0, 0) if number > known.number else (_number(obj, "promised"), _number(obj, "ballot"))
    state = state_from_json(obj["state"]) if "state" in obj else None
    vote = Vote(epoch, promised, ballot, proposal)
    return VoterReply(obj.get("yes") is True, _string(obj, "disk"), vote, state, _string(obj, "why", least=0))


# Forwarded operations -----------------------------------------------------------------------------------------------


def encode_forwarded(forwarded: Forwarded) -> bytes:
    operations: list[Value] = [_operation_json(operation) for operation in forwarded.operations]
    return canonical({"name": forwarded.name, "do": "hand", "turn": forwarded.turn, "operations": operations})


def encode_outcomes(turn: str, found: Sequence[OperationResult | Exception] | None, current: State) -> bytes:
    """Encode the results of forwarded operations, and the latest state.

    `found` is None if the nonce was wrong and nothing was done.
    """
    ends: list[Value] = []
    room = max(PATCHES_SIZE_MIN, SMALL_SIZE_MAX - len(current.text))
    for result in found or ():
        end = _result_json(result)
        ends.append(end)
        if isinstance(result, OperationResult) and result.before is not None:
            # Only the leader knows what the write replaced, and the write's origin must record that.
            patch = patch_to_json(diff(result.state.whole, result.before.whole))
            if (size := len(canonical(patch))) <= room:
                end["before"] = patch
                room = room - size
    return canonical({"turn": turn, "outcomes": None if found is None else ends, "state": current.to_json()})


def _result_json(found: OperationResult | Exception) -> _Object:
    match found:
        case OperationResult(state, ""):
            return {"generation": state.generation}
        case OperationResult(_, refusal):
            return {"refused": refusal[:ORIGIN_LENGTH_MAX]}  # truncated: it lists every tag of the condition
        case InDoubtError():
            return {"open": True}
        case _:
            return {"nothing": str(found)}


def decode_outcomes(
    body: bytes, operations: Sequence[Operation]
) -> tuple[str, Sequence[OperationResult | Exception] | None, State]:
    """Decode the leader's response to forwarded operations: the next nonce, their results, and the latest state."""
    obj = _object(load_json(body, "a response"), "a response")
    current = state_from_json(obj.get("state"))
    found = obj.get("outcomes")
    if found is None:
        return _string(obj, "turn"), None, current
    if not isinstance(found, list) or len(found) != len(operations):
        raise RemoteProtocolError("expected one outcome per operation")
    ended = [
        _result(_object(fields, "an outcome"), operation, current)
        for fields, operation in zip(found, operations, strict=True)
    ]
    return _string(obj, "turn"), ended, current


def _result(obj: _Object, operation: Operation, current: State) -> OperationResult | Exception:
    if "generation" in obj:
        if operation.reads:
            return OperationResult(current)
        state = operation.state_at(Generation(_number(obj, "generation")))
        patch = obj.get("before")
        if not isinstance(patch, dict):
            return OperationResult(state)
        before = State(Generation(state.generation - 1), overlay(state.whole, patch_from_json(patch)))
        return OperationResult(state, before=before)
    if "refused" in obj:
        return OperationResult(current, _string(obj, "refused"))
    if obj.get("open") is True:
        return InDoubtError("the voters did not respond in time")
    return NotReadyError(str(obj.get("nothing")), 1.0)


def size_of(operation: Operation) -> int:
    return len(canonical(_operation_json(operation)))


def _operation_json(operation: Operation) -> Value:
    if operation.reads:
        return {"read": True}
    condition = operation.condition
    obj: _Object = {name: getattr(operation, name) for name in ("value", "origin", "time", "author", "message")}
    if condition is not None:
        obj["match"] = None if condition.match is None else list(condition.match)
        obj["none_match"] = list(condition.none_match)
        obj["no_state"] = condition.no_state
    return obj


def _operations(obj: Value) -> list[Operation]:
    if not isinstance(obj, list) or len(obj) > OPERATIONS_MAX:
        raise RemoteProtocolError(f"operations must be a list of at most {OPERATIONS_MAX} items")
    return [_operation(_object(item, "an operation")) for item in obj]


def _operation(obj: _Object) -> Operation:
    if obj.get("read") is True:
        return Operation(reads=True)
    # Validate the write as if it were a state.
    fields = {name: obj[name] for name in ("value", "origin", "time", "author", "message") if name in obj}
    state = state_from_json(fields | {"generation": 0})
    require_size(state.whole, WHOLE_SIZE_MAX)
    condition = None
    if "none_match" in obj:
        match = None if obj.get("match") is None else _tags(obj["match"])
        condition = Condition(match, _tags(obj["none_match"]), obj.get("no_state") is True)
    return Operation(state.whole, False, condition, state.origin, state.time, state.author, state.message)


def _tags(obj: Value) -> tuple[str, ...]:
    if not isinstance(obj, list) or len(obj) > TAGS_MAX or not all(is_text(tag, ORIGIN_LENGTH_MAX) for tag in obj):
        raise RemoteProtocolError(f"a condition must be a list of at most {TAGS_MAX} tags")
    return tuple(str(tag) for tag in obj)


# The stored vote ----------------------------------------------------------------------------------------------------


def encode_vote(disk: str, vote: Vote) -> str:
    obj: _Object = {"disk": disk, "era": _epoch_json(vote.epoch), "promised": vote.promised, "ballot": vote.ballot}
    return canonical({**obj, "proposal": None if vote.proposal is None else _proposal_json(vote.proposal)}).decode()


def decode_vote(text: str) -> tuple[str, Vote]:
    obj = _object(load_json(text.encode(), "a vote", size_max=4 * WHOLE_SIZE_MAX), "a vote")
    proposal = None if obj.get("proposal") is None else _proposal(obj["proposal"])
    return _string(obj, "disk"), Vote(
        _epoch(obj.get("era")), _number(obj, "promised"), _number(obj, "ballot"), proposal
    )


# Fields -------------------------------------------------------------------------------------------------------------


def _epoch_json(epoch: Epoch) -> Value:
    return {
        "voters": [list(voter) for voter in epoch.voters],
        "base": None if epoch.base is None else epoch.base.to_json(),
    }


def _epoch(obj: Value) -> Epoch:
    found = _object(obj, "an epoch")
    base = None if found.get("base") is None else state_from_json(found["base"])
    return Epoch(_voters(found.get("voters")), base)


def _proposal_json(proposal: Proposal) -> Value:
    last: _Object = {}
    last |= proposal.last
    return {"state": proposal.state.to_json(), "last": last, "closes": [list(pair) for pair in proposal.closes]}


def _proposal(obj: Value) -> Proposal:
    found = _object(obj, "a proposal")
    last = _object(found.get("last"), "last")
    if len(last) > VOTERS_MAX or not all(is_text(text, ORIGIN_LENGTH_MAX) for pair in last.items() for text in pair):
        raise RemoteProtocolError(f"last must contain at most {VOTERS_MAX} round ids")
    rounds: Mapping[str, Any] = last
    return Proposal(state_from_json(found.get("state")), dict(rounds), _voters(found.get("closes")))


def _voters(obj: Value) -> tuple[Voter, ...]:
    if not isinstance(obj, list) or len(obj) > VOTERS_MAX:
        raise RemoteProtocolError(f"voters must be a list of at most {VOTERS_MAX} items")
    voters = []
    for item in obj:
        match item:
            case [str(name), str(disk)] if is_text(name, ORIGIN_LENGTH_MAX) and is_text(disk, ORIGIN_LENGTH_MAX):
                voters.append(Voter(name, disk))
            case _:
                raise RemoteProtocolError("a voter must be a name and a disk id")
    return tuple(voters)


def _names(obj: _Object) -> tuple[str, ...]:
    names = obj.get("names")
    if not isinstance(names, list) or len(names) > VOTERS_MAX or not all(is_text(n, ORIGIN_LENGTH_MAX) for n in names):
        raise RemoteProtocolError(f"names must be a list of at most {VOTERS_MAX} strings")
    return tuple(str(name) for name in names)


def _object(obj: Value, what: str) -> _Object:
    if not isinstance(obj, dict):
        raise RemoteProtocolError(f"{what} must be a JSON object")
    return obj


def _string(obj: _Object, name: str, least: int = 1) -> str:
    text = obj.get(name)
    if not is_text(text, ORIGIN_LENGTH_MAX) or len(text) < least:
        raise RemoteProtocolError(f"{name} must be a string of {least} to {ORIGIN_LENGTH_MAX} characters")
    return text


def _number(obj: _Object, name: str) -> int:
    number = obj.get(name)
    if type(number) is not int or not 0 <= number <= GENERATION_MAX:
        raise RemoteProtocolError(f"{name} must be an integer from 0 to {GENERATION_MAX}")
    return number
