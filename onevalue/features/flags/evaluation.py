"""Evaluate feature flags for a user with flagd's library, within a CPU time limit.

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
from openfeature.contrib.tools.flagd.core.targeting import targeting
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ErrorCode, GeneralError, OpenFeatureError, ParseError
from openfeature.flag_evaluation import FlagResolutionDetails

from onevalue.document.flag_documents import (
    FLAG_FIELDS,
    flags_by_name,
    flags_by_path,
    is_group,
    is_whole_flag,
    mistakes_of,
)
from onevalue.document.flag_rules import Rules
from onevalue.document.values import Value

_T = TypeVar("_T")

RULES_TIME_MAX_S = 0.05
"""Maximum CPU time for evaluating one request's targeting rules. Nested loops could otherwise stall the reactor."""

TICK_S = 0.005
"""Interval between repeated attempts to interrupt rules that have exceeded their time limit."""

WHOLE_MAX = 2.0**53
"""Above this, floats cannot represent every integer."""

ERROR_CODES = {ErrorCode.PARSE_ERROR, ErrorCode.INVALID_CONTEXT, ErrorCode.FLAG_NOT_FOUND}
"""Error codes that are passed on to clients. All others become GENERAL."""

# Otherwise the library logs to stderr whenever a rule needs an attribute that the client omitted.
logging.getLogger("openfeature.contrib").addHandler(logging.NullHandler())

KNOWN = (*FLAG_FIELDS, "default_variant")
"""The flag fields that flagd's library accepts, including an alias of its own. It rejects flags with other fields."""

Response = tuple[int, bytes]
"""HTTP status and JSON body."""

Resolver = Callable[..., FlagResolutionDetails[Any]]
RESOLVERS: Mapping[type, tuple[Resolver, object]] = {
    bool: (FlagdCore.resolve_boolean_value, False),
    str: (FlagdCore.resolve_string_value, ""),
    int: (FlagdCore.resolve_integer_value, 0),
    float: (FlagdCore.resolve_float_value, 0.0),
    dict: (FlagdCore.resolve_object_value, {}),
    list: (FlagdCore.resolve_object_value, []),
}
"""For each flag type, the library's resolver and a placeholder for its default value."""


class Flag:
    """One flag, prepared for evaluation.

    The library evaluates the targeting rule for every request. Turning the rule's result into a response costs more
    than most rules, and depends on nothing else, so that step is memoized.

    Args:
        key: the name of the flag.
        definition: the flag in flagd's format.
        metadata: the metadata of the flag set.
        source: a cache key that covers everything the flag was built from.
    """

    def __init__(self, key: str, definition: Mapping[str, Any], metadata: Value, source: object) -> None:
        self.source = source
        self._key = key
        self._rule: Any = definition.get("targeting")
        self._core = FlagdCore()
        self._static: Response | None = None  # the response for all users, if there is one
        self._by_result: dict[str, Response] = {}  # no errors, so a few entries per variant at most
        known = {name: definition[name] for name in KNOWN if name in definition}
        known["metadata"] = _labels(known.get("metadata"))
        if self._rule:
            known["targeting"] = {"var": "result"}
        try:
            self._core.set_flags({"flags": {key: known}, "metadata": _labels(metadata)})
            self._resolve, self._default = RESOLVERS[_type_of(definition["variants"])]
            if not self._rule or definition["state"] == "DISABLED":
                self._static = self._response_for(None)
        except Exception as error:  # noqa: BLE001  # the library raises all kinds of errors for an invalid document
            why = next(mistakes_of(definition, Rules({})), None) or getattr(error, "error_message", None) or error
            self._static = error_response(ParseError(f"{key} is not a valid flag in flagd's format: {why}"), key)

    def evaluate(self, user: EvaluationContext) -> Response:
        """Return the value of the flag for a user, or an OFREP error."""
        if self._static is not None:
            return self._static
        try:
            result = targeting(self._key, self._rule, user)
            memo_key = repr(result)  # distinguishes 1 from True
            if memo_key not in self._by_result:
                self._by_result[memo_key] = self._response_for(result)
            return self._by_result[memo_key]
        except ReferenceError:  # an unknown operator
            return error_response(ParseError(f"Invalid targeting {self._rule}"), self._key)
        except OpenFeatureError as error:
            return error_response(error, self._key)
        except Exception as error:  # noqa: BLE001  # rules compute with whatever a client sends
            return error_response(GeneralError(f"the targeting rule failed: {error}"), self._key)

    def _response_for(self, result: Any) -> Response:
        """Return the response for a targeting rule's result, using flagd's library to select the variant."""
        found = self._resolve(self._core, self._key, self._default, EvaluationContext(None, {"result": result}))
        # Without a value, the client uses the default in its code. The Python client needs a variant even then.
        value = {} if found.variant is None else {"value": found.value}
        more = {"reason": found.reason, "variant": found.variant or "", "metadata": found.flag_metadata}
        return 200, json.dumps({"key": self._key, **value, **more}).encode()


def _type_of(variants: Mapping[str, object]) -> type:
    """Return a flag's type. Variants such as 1 and 0.5 count as floats, or the Python client would reject the 1."""
    types = [type(each) for each in variants.values()]
    return float if types[0] is int and float in types else types[0]


def _labels(metadata: Value) -> dict[str, Value]:
    """Return the scalar fields of a flag's metadata. flagd's library rejects metadata that has non-scalar fields."""
    found = metadata.items() if isinstance(metadata, dict) else ()
    return {name: each for name, each in found if name and isinstance(each, str | int | float)}


def flags_of(value: Value, before: Mapping[str, Flag] | None = None) -> dict[str, Flag]:
    """Return the feature flags that a document defines, by name. Nested keys are named by their paths.

    Args:
        value: the document.
        before: the flags of the previous value. Unchanged ones are reused, because preparing a flag is slow.

    Raises:
        ParseError: the document is not an object, or its `flags` or `$evaluators` has the wrong type.
    """
    if not isinstance(value, dict):
        raise ParseError("the value is not a JSON object, so it has no flags")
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
    for key, each in {**flags, **flags_by_path(value)}.items():
        is_flagd = is_document and not is_group(each) if key in flags else is_whole_flag(each)
        source = (around, is_flagd, repr(each))  # repr distinguishes 1 from True
        flag = (before or {}).get(key)
        if flag is None or flag.source != source:
            definition = _filled(each, rules) if is_flagd and isinstance(each, dict) else _constant(each)
            flag = Flag(key, definition, metadata, source)
        found[key] = flag
    return found


def _constant(value: Value) -> dict[str, Value]:
    """Return a flag in flagd's format that has this value for all users. null selects the client's default."""
    return {
        "state": "DISABLED" if value is None else "ENABLED",
        "variants": {"value": False if value is None else value},
        "defaultVariant": "value",
    }


def _filled(flag: dict[str, Value], shared: Mapping[str, Value]) -> dict[str, Value]:
    return {**flag, "targeting": _rule(flag["targeting"], shared)} if flag.get("targeting") else flag


def _rule(expression: Value, shared: Mapping[str, Value]) -> Value:
    """Normalize a rule, or a subexpression of one, for the library.

    Inline `$ref`, which the library fails to do for non-ASCII names, and turn a weight such as 10.0 into 10.
    """
    match expression:
        case {"$ref": str(name), **others} if not others and name in shared:
            return shared[name]
        case dict():
            return {name: _rule(each, shared) for name, each in expression.items()}
        case list():
            return [_rule(each, shared) for each in expression]
        case float() if expression.is_integer() and abs(expression) < WHOLE_MAX:
            return int(expression)
    return expression


class _TimeLimitError(BaseException):
    """Rules exceeded their time limit. This is not an `Exception`, because flagd's library and `Flag` catch those."""


def in_limited_time(compute: Callable[[], _T]) -> _T:
    """Return what `compute` returns. Raise GeneralError if it uses more than RULES_TIME_MAX_S of CPU time.

    A signal enforces the limit. Its handler can interrupt any code in the main (reactor) thread, including a finalizer,
    which would swallow the exception, or unrelated code if the signal arrives late. The handler therefore raises only
    inside the rule interpreter, and only after the deadline.
    """
    until = time.thread_time() + RULES_TIME_MAX_S

    def end(_signal: int, frame: FrameType | None) -> None:
        if frame is not None and _is_interpreter_frame(frame) and time.thread_time() >= until:
            raise _TimeLimitError

    signal.signal(signal.SIGPROF, end)
    signal.setitimer(signal.ITIMER_PROF, RULES_TIME_MAX_S, TICK_S)
    try:
        return compute()
    except _TimeLimitError:
        raise GeneralError(f"the targeting rules exceeded {RULES_TIME_MAX_S:g} s of CPU time") from None
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def _is_interpreter_frame(frame: FrameType) -> bool:
    """Return whether a stack frame is the rule interpreter's. Generators are excluded, as they may be finalizing."""
    module = str(frame.f_globals.get("__name__"))
    return module.startswith("json_logic.") and not frame.f_code.co_flags & CO_GENERATOR


def error_response(error: OpenFeatureError, key: str | None = None) -> Response:
    """Return the OFREP response for an error. `key` is the requested flag."""
    code = error.error_code if error.error_code in ERROR_CODES else ErrorCode.GENERAL
    text = {"errorCode": code, "errorDetails": error.error_message or "the flag cannot be evaluated"}
    status = 404 if code is ErrorCode.FLAG_NOT_FOUND else 400
    return status, json.dumps(text if key is None else {"key": key, **text}).encode()
