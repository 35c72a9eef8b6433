"""Evaluate the feature flags of a value for a user, with the library of flagd.

Example: `flags_of({"sale": True})["sale"].evaluate(user)` returns 200 and `{"key": "sale", "value": true, ...}`.
"""

import json
import logging
import signal
import time
from collections.abc import Callable, Mapping
from inspect import CO_GENERATOR
from types import FrameType
from typing import Any, TypeVar

from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ErrorCode, GeneralError, OpenFeatureError, ParseError
from openfeature.flag_evaluation import FlagResolutionDetails

from onevalue.document.flag_documents import MEMBERS, faults_of, flags_by_name
from onevalue.document.flag_rules import Rules
from onevalue.document.values import Value

_T = TypeVar("_T")

RULES_TIME_MAX_S = 0.05
"""Seconds of computing for a request. A rule may have loops in loops, and would hold up the whole node."""

TICK_S = 0.005
"""Seconds of computing after which rules that are over their time are ended, if they could not be ended before."""

WHOLE_MAX = 2.0**53
"""From here on, not every whole number has a float."""

ERROR_CODES = {ErrorCode.PARSE_ERROR, ErrorCode.INVALID_CONTEXT, ErrorCode.FLAG_NOT_FOUND}
"""The codes of the protocol that are used besides GENERAL, which stands for all others."""

# Else rules print to stderr whenever a client leaves out a fact that they need.
logging.getLogger("openfeature.contrib").addHandler(logging.NullHandler())

KNOWN = (*MEMBERS, "default_variant")
"""The members of a flag that the library takes, with its own second name of one. It refuses a flag with any other."""

Answer = tuple[int, bytes]
"""Status and JSON."""

Resolver = Callable[..., FlagResolutionDetails[Any]]
RESOLVERS: Mapping[type, tuple[Resolver, object]] = {
    bool: (FlagdCore.resolve_boolean_value, False),
    str: (FlagdCore.resolve_string_value, ""),
    int: (FlagdCore.resolve_integer_value, 0),
    float: (FlagdCore.resolve_float_value, 0.0),
    dict: (FlagdCore.resolve_object_value, {}),
    list: (FlagdCore.resolve_object_value, []),
}
"""For each type of a flag, what evaluates the flag, and any value of the type."""


class Flag:
    """One flag, ready to be evaluated for a user.

    Args:
        key: its name.
        definition: the flag in flagd's format.
        metadata: what the document says of all its flags.
        source: stands for all that the flag is made of.
    """

    def __init__(self, key: str, definition: Mapping[str, Any], metadata: Value, source: object) -> None:
        self.source = source
        self._key = key
        self._core = FlagdCore()
        self._fixed: Answer | None = None  # the answer for everybody, if there is one
        known = {name: definition[name] for name in KNOWN if name in definition}
        known["metadata"] = _labels(known.get("metadata"))
        try:
            self._core.set_flags({"flags": {key: known}, "metadata": _labels(metadata)})
            self._resolve, self._default = RESOLVERS[_type_of(definition["variants"])]
            if not definition.get("targeting"):
                self._fixed = 200, self._evaluated(EvaluationContext())
        except Exception as error:  # noqa: BLE001  # the library raises errors of all kinds for a wrong document
            why = next(faults_of(definition, Rules({})), None) or getattr(error, "error_message", None) or error
            self._fixed = refusal(ParseError(f"{key} is no flag in flagd's format: {why}"), key)

    def evaluate(self, user: EvaluationContext) -> Answer:
        """Return the value of the flag for a user, or an error of the protocol."""
        if self._fixed is not None:
            return self._fixed
        try:
            return 200, self._evaluated(user)
        except OpenFeatureError as error:
            return refusal(error, self._key)
        except Exception as error:  # noqa: BLE001  # rules compute with whatever a client sends
            return refusal(GeneralError(f"the rule of the flag failed: {error}"), self._key)

    def _evaluated(self, user: EvaluationContext) -> bytes:
        found = self._resolve(self._core, self._key, self._default, user)
        # Without a value the client takes the default in its code. The client for Python needs a variant all the same.
        value = {} if found.variant is None else {"value": found.value}
        more = {"reason": found.reason, "variant": found.variant or "", "metadata": found.flag_metadata}
        return json.dumps({"key": self._key, **value, **more}).encode()


def _type_of(variants: Mapping[str, object]) -> type:
    """Return the type of a flag. With the variants 1 and 0.5 it is float: the client for Python then refuses 1."""
    types = [type(each) for each in variants.values()]
    return float if types[0] is int and float in types else types[0]


def _labels(metadata: Value) -> dict[str, Value]:
    """Return what the library takes as metadata. It would refuse the flags if there was more."""
    found = metadata.items() if isinstance(metadata, dict) else ()
    return {name: each for name, each in found if name and isinstance(each, str | int | float)}


def flags_of(value: Value, before: Mapping[str, Flag] | None = None) -> dict[str, Flag]:
    """Return the flags of a value by name.

    Args:
        value: the value.
        before: the flags of another value. What is the same is taken from there, since it takes time to make a flag.

    Raises:
        ParseError: the value cannot have flags.
    """
    if not isinstance(value, dict):
        raise ParseError("the value is no JSON object, so it has no flags")
    is_document = "flags" in value
    document: dict[str, Value] = value if is_document else {"flags": value}
    flags, shared, metadata = (
        flags_by_name(document["flags"]),
        document.get("$evaluators", {}),
        document.get("metadata"),
    )
    if flags is None or not isinstance(shared, dict):
        raise ParseError("`flags` must be an object, or a list of flags with a `key`, and `$evaluators` an object")
    rules = {name: _rule(each, {}) for name, each in shared.items()}
    around = hash(repr((is_document, shared, metadata)))
    found = {}
    for key, each in flags.items():
        source = (around, repr(each))  # in which 1 is not True
        flag = (before or {}).get(key)
        if flag is None or flag.source != source:
            definition = _filled(each, rules) if is_document and isinstance(each, dict) else _constant(each)
            flag = Flag(key, definition, metadata, source)
        found[key] = flag
    return found


def _constant(value: Value) -> dict[str, Value]:
    """Return a flag in flagd's format that has this value for everybody. null leaves the choice to the program."""
    return {
        "state": "DISABLED" if value is None else "ENABLED",
        "variants": {"value": False if value is None else value},
        "defaultVariant": "value",
    }


def _filled(flag: dict[str, Value], shared: Mapping[str, Value]) -> dict[str, Value]:
    return {**flag, "targeting": _rule(flag["targeting"], shared)} if flag.get("targeting") else flag


def _rule(part: Value, shared: Mapping[str, Value]) -> Value:
    """Return a part of a rule as the library evaluates it rightly.

    Shared rules stand in place of their names, which the library itself does not do for "é". The weight 10.0 is 10.
    """
    match part:
        case {"$ref": str(name), **others} if not others and name in shared:
            return shared[name]
        case dict():
            return {name: _rule(each, shared) for name, each in part.items()}
        case list():
            return [_rule(each, shared) for each in part]
        case float() if part.is_integer() and abs(part) < WHOLE_MAX:
            return int(part)
    return part


class _TimeIsUpError(BaseException):
    """Rules have computed for too long. This is no Exception, because those that compute catch every Exception."""


def in_limited_time(compute: Callable[[], _T]) -> _T:
    """Return what `compute` returns. Raise GeneralError if it computes for more than RULES_TIME_MAX_S.

    Python calls the handler of a signal in the main thread, where the reactor runs, and so `compute`. The handler may
    interrupt any code there: also a finalizer, which would swallow the error, or what comes after `compute`, if the
    signal was late. So only the rules themselves are ended, and only if their time is up.
    """
    until = time.thread_time() + RULES_TIME_MAX_S

    def end(_signal: int, frame: FrameType | None) -> None:
        if frame is not None and _is_of_rules(frame) and time.thread_time() >= until:
            raise _TimeIsUpError

    signal.signal(signal.SIGPROF, end)
    signal.setitimer(signal.ITIMER_PROF, RULES_TIME_MAX_S, TICK_S)
    try:
        return compute()
    except _TimeIsUpError:
        raise GeneralError(f"the rules of the flags compute for more than {RULES_TIME_MAX_S:g} s") from None
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def _is_of_rules(frame: FrameType) -> bool:
    """Return whether the library of the rules runs here, and no generator, which may be about to be closed."""
    module = str(frame.f_globals.get("__name__"))
    return module.startswith("json_logic.") and not frame.f_code.co_flags & CO_GENERATOR


def refusal(error: OpenFeatureError, key: str | None = None) -> Answer:
    """Return the protocol's answer to an error; `key` is the flag that the client asked for."""
    code = error.error_code if error.error_code in ERROR_CODES else ErrorCode.GENERAL
    text = {"errorCode": code, "errorDetails": error.error_message or "the flag cannot be evaluated"}
    status = 404 if code is ErrorCode.FLAG_NOT_FOUND else 400
    return status, json.dumps(text if key is None else {"key": key, **text}).encode()
