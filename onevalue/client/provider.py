"""An OpenFeature provider on top of `onevalue.watch()`.

It gives the same values, variants and reasons as flagd's provider. flagd's library evaluates each flag from its
exported definition, except that audiences are matched directly, which does not depend on the length of their lists.
"""
# ruff: noqa: SLF001  # the provider is part of the client, but these methods of a watch are not for users

from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary

from onevalue.client.flags import FixedFlags, exported_name, own_copy
from onevalue.client.in_memory import Watched
from onevalue.client.nodes import here
from onevalue.document.paths import find
from onevalue.document.values import Value, type_name
from onevalue.flags.export import Export
from onevalue.flags.exported_flag import ExportedFlag, VariantFlag

try:
    from openfeature.contrib.tools.flagd.core import FlagdCore
    from openfeature.evaluation_context import EvaluationContext
    from openfeature.event import ProviderEvent, ProviderEventDetails
    from openfeature.exception import FlagNotFoundError, ParseError, ProviderNotReadyError, TypeMismatchError
    from openfeature.flag_evaluation import FlagResolutionDetails, FlagValueType, Reason
    from openfeature.provider import AbstractProvider, Metadata
except ModuleNotFoundError as error:
    error.add_note("Install onevalue-client with its extra, as in `pip install './client[openfeature]'`")
    raise

_Object: TypeAlias = Sequence[FlagValueType] | Mapping[str, FlagValueType]
_Resolve: TypeAlias = Callable[[FlagdCore, str, Any, EvaluationContext | None], FlagResolutionDetails[Any]]


class Provider(AbstractProvider):
    """Serves OneValue's flags to the OpenFeature SDK, from memory.

    Args:
        flags: a watch, or `FixedFlags` in tests. By default the provider runs `onevalue.watch()` until its shutdown.
    """

    def __init__(self, flags: Watched | FixedFlags | None = None) -> None:
        super().__init__()
        if not isinstance(flags, Watched | FixedFlags | None):
            raise TypeError(f"flags must be the result of onevalue.watch() or a FixedFlags, not {type(flags).__name__}")
        self._owns_watch = flags is None
        self._flags = here().watch() if flags is None else flags
        self._evaluators: WeakKeyDictionary[ExportedFlag, FlagdCore] = WeakKeyDictionary()
        self._unsubscribe: Callable[[], None] = lambda: None
        self._status: ProviderEvent | None = None  # what the SDK has last been told; None until `initialize` ends
        self._announced_flags: Export | None = None

    def get_metadata(self) -> Metadata:
        return Metadata("OneValue")

    def initialize(self, evaluation_context: EvaluationContext) -> None:  # noqa: ARG002  # the SDK's signature
        """Wait for the first value. Without one, raise ProviderNotReadyError, and become ready when it arrives."""
        if isinstance(self._flags, Watched):
            self._unsubscribe = self._flags._listen(self._announce)
        self._announced_flags = self._flags._export()
        if self._announced_flags is None:
            self._status = ProviderEvent.PROVIDER_ERROR
            raise self._not_ready()
        self._status = ProviderEvent.PROVIDER_READY

    def shutdown(self) -> None:
        self._status = None
        self._unsubscribe()
        if self._owns_watch and isinstance(self._flags, Watched):
            self._flags.stop()
            self._flags = here().watch()  # starts only if the provider is used again

    def resolve_boolean_details(
        self, flag_key: str, default_value: bool, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[bool]:
        return self._resolve(FlagdCore.resolve_boolean_value, bool, flag_key, default_value, evaluation_context)

    def resolve_string_details(
        self, flag_key: str, default_value: str, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[str]:
        return self._resolve(FlagdCore.resolve_string_value, str, flag_key, default_value, evaluation_context)

    def resolve_integer_details(
        self, flag_key: str, default_value: int, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[int]:
        return self._resolve(FlagdCore.resolve_integer_value, int, flag_key, default_value, evaluation_context)

    def resolve_float_details(
        self, flag_key: str, default_value: float, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[float]:
        return self._resolve(FlagdCore.resolve_float_value, float, flag_key, default_value, evaluation_context)

    def resolve_object_details(
        self, flag_key: str, default_value: _Object, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[_Object]:
        details = self._resolve(FlagdCore.resolve_object_value, dict, flag_key, default_value, evaluation_context)
        if details.value is not default_value:
            details.value = own_copy(details.value)
        return details

    def _resolve(
        self, resolve: _Resolve, wanted: type, key: str, default: object, context: EvaluationContext | None
    ) -> FlagResolutionDetails[Any]:
        flags = self._flags._export()
        if flags is None:
            raise self._not_ready()
        name = exported_name(key, flags)
        if name in flags.invalid:
            raise ParseError(f"the flag {key!r} is invalid: {flags.invalid[name]}")
        if name not in flags.flags:
            raise FlagNotFoundError(f"the flag {key!r} does not exist")
        self._flags._warn_if_unselected(name, flags)

        flag = flags.flags[name]
        details = self._match_audience(flag, context or EvaluationContext())
        if details is None:
            details = resolve(self._evaluator_of(flag), flag.name, default, context)
        if details.variant is not None:  # flagd's library would also read true as 1.0
            _require_type(key, find(flag.definition, ("variants", details.variant)), wanted)
        metadata: Mapping[str, Any] = flags.metadata
        details.flag_metadata = {**metadata, **details.flag_metadata}
        return details

    def _match_audience(self, flag: ExportedFlag, context: EvaluationContext) -> FlagResolutionDetails[Any] | None:
        """Return None unless the flag has an audience or a split, and its value depends on the user."""
        if "targeting" not in flag.definition:
            return None
        user = self._flags._user(context.targeting_key)
        if isinstance(flag, VariantFlag):
            variant = flag.variant_of(user, context.attributes, self._flags._attribute)
            return FlagResolutionDetails(variant, variant=variant, reason=Reason.TARGETING_MATCH)
        if flag.audience is None:
            return None
        is_on = flag.audience.matches(user, context.attributes, self._flags._attribute)
        return FlagResolutionDetails(is_on, variant="on" if is_on else "off", reason=Reason.TARGETING_MATCH)

    def _evaluator_of(self, flag: ExportedFlag) -> FlagdCore:
        evaluator = self._evaluators.get(flag)
        if evaluator is None:
            evaluator = FlagdCore()
            evaluator.set_flags({"flags": {flag.name: deepcopy(flag.definition)}})
            self._evaluators[flag] = evaluator
        return evaluator

    def _not_ready(self) -> ProviderNotReadyError:
        reason = self._flags._why_no_document() or "no response yet"
        return ProviderNotReadyError(f"no node has sent its value: {reason}")

    def _announce(self, outage: str | None) -> None:
        """Emit the events for what has changed. The watch calls this from one thread, also if nothing has."""
        flags = None if self._status is None else self._flags._export()
        if flags is None:
            return
        status = ProviderEvent.PROVIDER_READY if outage is None else ProviderEvent.PROVIDER_STALE
        if status is not self._status:
            self._status = status
            self.emit(status, ProviderEventDetails(message=outage))
        before = self._announced_flags
        self._announced_flags = flags
        if before is not None and (names := _changed_names(before, flags, self._flags._selector or "")):
            self.emit_provider_configuration_changed(ProviderEventDetails(flags_changed=names))


def _require_type(key: str, value: Value, wanted: type) -> None:
    accepted = {float: (float, int), dict: (dict, list)}.get(wanted, (wanted,))
    if type(value) not in accepted:
        raise TypeMismatchError(f"the flag {key!r} is {type_name(value)}, not {type_name(wanted())}")


def _changed_names(before: Export, after: Export, selector: str) -> list[str]:
    """Return the selected flags that were added, changed or removed, and the groups around them."""
    names = []
    for name in after.changed_names(before):
        if after.flags.get(name) is before.flags.get(name):
            continue
        if any(name in flags.flags and flags.is_selected(name, selector) for flags in (before, after)):
            names.append(name)
    return sorted(names)
