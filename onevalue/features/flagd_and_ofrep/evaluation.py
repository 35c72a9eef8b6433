"""Evaluate feature flags for a user, with flagd's library for its rules, within a CPU time limit."""

import gc
import heapq
import json
import logging
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from inspect import CO_GENERATOR
from types import FrameType
from typing import Any

from openfeature.contrib.tools.flagd.core.targeting import targeting
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ErrorCode, GeneralError, OpenFeatureError, ParseError

from onevalue.document.values import Value
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.callers import PLAIN_CALLER, Caller, IndexingCaller
from onevalue.flags.audiences.flag_audience import FlagAudience
from onevalue.flags.controls import is_boolean, is_on
from onevalue.flags.export.exported_flag import ExportedFlag, ascii_json
from onevalue.flags.export.private_keys import public_value
from onevalue.flags.flagd.definitions import labels
from onevalue.flags.flagd.limits import evaluation_steps
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import FLAGD, GROUP

RULES_TIME_MAX_S = 0.05
"""Maximum CPU time for evaluating one flag's targeting rule. Its static bound assumes a context of ordinary size.

A slower flag gets the error GENERAL.
"""

REQUEST_TIME_MAX_S = 0.2
TIME_PER_RULE_S = 0.0005
"""A request starts no further rule after the first CPU time, plus the second for each rule. Audiences have no limit.

The remaining flags get the error GENERAL.
"""

FLAGS_PER_BATCH = 20  # flags without such rules, between two chances to pause
BATCH_TIME_S = 0.001  # likewise for rules
FAIR_AFTER_S = 0.01  # CPU time after which teams take turns, which is slower than running the cheapest rule first
STEP_COST_S = 1e-7  # estimated CPU time per step or byte of a rule, until it has been measured
TICK_S = 0.005  # interval between repeated attempts to interrupt rules that have exceeded their time limit

ERROR_CODES = {ErrorCode.PARSE_ERROR, ErrorCode.INVALID_CONTEXT, ErrorCode.FLAG_NOT_FOUND}
"""Error codes that are passed on to clients. All others become GENERAL."""

# Otherwise the library logs to stderr whenever a rule needs an attribute that the client omitted.
logging.getLogger("openfeature.contrib").addHandler(logging.NullHandler())

Response = tuple[int, bytes]  # HTTP status and JSON body


class Flag:
    """One flag, prepared for evaluation. Serializing a response costs more than most rules, so that is memoized.

    Attributes:
        is_timed: whether it has a rule in flagd's format. An audience's work is bounded by its size.
        cost_s: the CPU time of the rule's last evaluation, or an estimate.
    """

    def __init__(self, exported: ExportedFlag, metadata: Mapping[str, Value]) -> None:
        self.exported = exported
        self._key = exported.name
        self.static: Response | None = None
        self.is_timed = False
        self.cost_s = 0.0
        self._by_result: dict[str, Response] = {}  # no errors, so a few entries per variant at most
        self._audience: Audience | FlagAudience | None = None
        if exported.fault:
            why = f"{self._key} is not a valid flag in flagd's format: {exported.fault}"
            self.static = error_response(ParseError(why), self._key)
            return
        self._definition: Mapping[str, Any] = exported.definition if exported.kind is FLAGD else exported.outline()
        if exported.kind is GROUP:
            value = public_value(exported.value, exported.source, exported.path)
            self._definition = {**self._definition, "variants": {"value": value}}
        self._metadata = dict(sorted({**metadata, **labels(self._definition.get("metadata"))}.items()))
        if "targeting" not in self._definition or self._definition["state"] == "DISABLED":
            self.static = self._response_for(None)
        elif exported.kind is FLAGD:
            self.is_timed = True
            rule = exported.source["targeting"]
            self.cost_s = max(exported.size, evaluation_steps(rule, exported.rules)) * STEP_COST_S
        elif (audience := exported.audience) is not None:
            self._audience = audience if audience.has_exclusions else audience.included
            self._on = self._response_for("on")
            self._off = self._response_for("off")

    def evaluate(self, user: EvaluationContext, caller: Caller = PLAIN_CALLER) -> Response:
        """Return the value of the flag for a user, or an OFREP error."""
        if self.static is not None:
            return self.static
        try:
            if self._audience is not None:  # most flags; this is only faster than `variant_of`
                return self._on if self._audience.matches(user.targeting_key, user.attributes, caller) else self._off
            result: object
            if self.exported.kind is FLAGD:
                result = targeting(self._key, self._definition["targeting"], user)
            else:
                result = self.exported.variant_of(user.targeting_key, user.attributes, caller)
            if result and isinstance(result, list | dict):  # printing it could take long, and cannot be interrupted
                return error_response(GeneralError("the targeting rule returned a list or an object"), self._key)
            memo_key = repr(result)  # distinguishes 1 from True
            if memo_key not in self._by_result:
                self._by_result[memo_key] = self._response_for(result)
            return self._by_result[memo_key]
        except OpenFeatureError as error:
            return error_response(error, self._key)
        except Exception as error:  # noqa: BLE001  # rules compute with whatever a client sends
            return error_response(GeneralError(f"the targeting rule failed: {error}"), self._key)

    def _response_for(self, result: object) -> Response:
        """Return the response for a targeting rule's result, as flagd's library would."""
        variants = self._definition["variants"]
        variant = self._definition["defaultVariant"]
        reason = "DEFAULT" if "targeting" in self._definition or variant is None else "STATIC"
        if self._definition["state"] == "DISABLED":
            variant = None
            reason = "DISABLED"
        elif result is not None:
            variant = str(result).lower() if isinstance(result, bool) else str(result)
            reason = "TARGETING_MATCH"
            if not variant or variant not in variants:
                raise GeneralError(f"Resolved variant {variant and shown(variant)} not in variants config.")
        # Without a value, the client uses the default in its code. The Python client needs a variant even then.
        value = {} if variant is None else {"value": variants[variant]}
        if value and float in map(type, variants.values()):  # typed clients reject a 1 where they expect 0.5
            value["value"] = float(value["value"])
        more = {"reason": reason, **self._labels(variant or "")}
        # The order of a document's keys depends on its history, and all nodes must serialize a response alike.
        return 200, json.dumps({"key": self._key, **_with_sorted_keys(value), **more}).encode()

    def _labels(self, variant: str, /) -> dict[str, object]:
        return {"variant": variant, "metadata": self._metadata}


def _with_sorted_keys(fields: dict[str, Any]) -> dict[str, Any]:
    return dict(json.loads(ascii_json(fields)))


class _TimeLimitError(BaseException):
    """A rule exceeded its time limit. This is not an `Exception`, because flagd's library and `Flag` catch those."""


def evaluate_all(flags: Sequence[Flag], user: EvaluationContext) -> list[Response]:
    """Evaluate flags for a user, without a pause."""
    found: dict[Flag, Response] = {}
    for batch in evaluate_in_batches(flags, user):
        found |= batch
    return [found[flag] for flag in flags]


def evaluate_in_batches(flags: Sequence[Flag], user: EvaluationContext) -> Iterator[dict[Flag, Response]]:
    """Yield the responses for a few flags at a time, in any order. The caller may pause in between."""
    caller = IndexingCaller()
    for start in range(0, len(flags), FLAGS_PER_BATCH):
        batch = flags[start : start + FLAGS_PER_BATCH]
        yield {flag: flag.evaluate(user, caller) for flag in batch if not flag.is_timed}
    rules = _TimedRules([flag for flag in flags if flag.is_timed], user)
    while rules.left_count:
        yield rules.next_batch()


class _TimedRules:
    """The rules of one request. One that uses more than RULES_TIME_MAX_S of CPU time fails only its own flag.

    A signal enforces the limit. Its handler can interrupt any code in the main (reactor) thread, including a finalizer,
    which would swallow the exception, or unrelated code if the signal arrives late. The handler therefore raises only
    inside the rule interpreter, and only after the deadline.
    """

    def __init__(self, flags: Sequence[Flag], user: EvaluationContext) -> None:
        self.left_count = len(flags)
        self._flags = _in_order(flags)
        self._user = user
        self._left_s = REQUEST_TIME_MAX_S + len(flags) * TIME_PER_RULE_S
        self._started_s = 0.0  # of the current rule

    def next_batch(self) -> dict[Flag, Response]:
        found = {}
        self._started_s = time.thread_time()
        end_s = self._started_s + BATCH_TIME_S
        with self._timer():
            for flag in self._flags:
                found[flag] = self._evaluate(flag)
                self.left_count -= 1
                if self._started_s >= end_s:
                    break
        return found

    def _evaluate(self, flag: Flag) -> Response:
        response = None
        if self._left_s > 0:
            with suppress(_TimeLimitError):
                response = flag.evaluate(self._user)
            flag.cost_s = time.thread_time() - self._started_s
            self._started_s += flag.cost_s
            self._left_s -= flag.cost_s
        if response is None:
            why = f"the targeting rules exceeded {RULES_TIME_MAX_S:g} s of CPU time"
            return error_response(GeneralError(why), flag.exported.name)
        return response

    @contextmanager
    def _timer(self) -> Iterator[None]:
        signal.signal(signal.SIGPROF, self._interrupt)
        signal.setitimer(signal.ITIMER_PROF, RULES_TIME_MAX_S, TICK_S)
        was_collecting = gc.isenabled()
        gc.disable()  # with a large document, one collection can take longer than a rule may
        try:
            yield
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
            if was_collecting:
                gc.enable()

    def _interrupt(self, _signal: int, frame: FrameType | None) -> None:
        is_late = time.thread_time() >= self._started_s + RULES_TIME_MAX_S
        if is_late and frame is not None and _is_interpreter_frame(frame):
            raise _TimeLimitError


def _in_order(flags: Sequence[Flag]) -> Iterator[Flag]:
    """Yield the flags in the order of their evaluation. The caller updates each one's `cost_s` before the next."""
    cheapest_first = sorted(flags, key=lambda flag: flag.cost_s)
    used_s = 0.0
    for index, flag in enumerate(cheapest_first):
        if used_s >= FAIR_AFTER_S:
            yield from _in_turns(cheapest_first[index:], 0)
            return
        yield flag
        used_s += flag.cost_s


def _in_turns(flags: Sequence[Flag], depth: int) -> Iterator[Flag]:
    """Share time among sibling keys, at each level: the next rule is from the one that will then have used the least.

    An estimate can be far too low, since a rule may be slow only for this user. Its team then pays for that.
    """
    if len(flags) == 1:
        yield flags[0]
        return
    subtrees: dict[object, list[Flag]] = {}
    for position, flag in enumerate(flags):
        path = flag.exported.path
        subtrees.setdefault(path[depth] if depth < len(path) else position, []).append(flag)
    waiting = []
    for position, subtree in enumerate(subtrees.values()):
        rest = _in_turns(subtree, depth + 1)
        first = next(rest)
        waiting.append((first.cost_s, position, 0.0, first, rest))
    heapq.heapify(waiting)
    while waiting:
        _, position, used_s, flag, rest = heapq.heappop(waiting)
        yield flag
        used_s += flag.cost_s
        if (following := next(rest, None)) is not None:
            heapq.heappush(waiting, (used_s + following.cost_s, position, used_s, following, rest))


def _is_interpreter_frame(frame: FrameType) -> bool:
    """Return whether a stack frame is the rule interpreter's. Generators are excluded, as they may be finalizing."""
    module = str(frame.f_globals.get("__name__"))
    return module.startswith("json_logic.") and not frame.f_code.co_flags & CO_GENERATOR


def error_response(error: OpenFeatureError, key: str | None = None) -> Response:
    code = error.error_code if error.error_code in ERROR_CODES else ErrorCode.GENERAL
    text = {"errorCode": code, "errorDetails": error.error_message or "the flag cannot be evaluated"}
    status = 404 if code is ErrorCode.FLAG_NOT_FOUND else 400
    return status, json.dumps(text if key is None else {"key": key, **text}).encode()


def explain_response(flag: ExportedFlag, response: Response) -> tuple[Value, str]:
    """Return the value in a response, or None if programs use their default, and the reason in words."""
    result = json.loads(response[1])
    if "value" not in result:
        why = result.get("errorDetails") or result["reason"].lower()
        return None, f"programs use the default in their code ({why})"
    if is_boolean(flag) and not is_on(flag):
        return result["value"], "the flag is off"
    how = "the rules select" if result["reason"] == "TARGETING_MATCH" else "the default is"
    return result["value"], f"{how} the variant {result['variant']}"
