"""What the page's confirmations say about the users of flags."""

from typing import NamedTuple

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.features.page.exception_changes import EXCEPTION_ACTIONS
from onevalue.flags.controls import describe
from onevalue.flags.effects import Effect, effect_lines, flag_effects
from onevalue.flags.expiries import Expiry, expiries_in, outlasting, turning_on
from onevalue.flags.references import reference_warnings
from onevalue.store.countdown import Countdown
from onevalue.store.state import State
from onevalue.web.views.overrides import serialize_overrides

_SELF_EXPLANATORY = ("create", "percent", "on")  # their confirmations already show the whole change of their own flag


class Review(NamedTuple):
    effects: list[str]
    warnings: list[str]


def review_of(state: State, new: Value, countdown: Countdown, path: Path = (), action: str = "set") -> Review:
    """Describe an action on the key at `path`, after which the document is `new`."""
    if action == "off":  # a kill switch waits for nothing
        return Review([], [])
    expiries = outlasting(expiries_in(serialize_overrides(state, countdown)), state.value, new)
    warnings = [finding.text for finding in reference_warnings(state.value, new, expiries)]
    if action in EXCEPTION_ACTIONS:  # the confirmation shows the setting, with the users of each flag
        return Review([], warnings)
    effects = []
    for effect in flag_effects(state.value, new):
        is_own = effect.new is not None and effect.new.path == path
        if is_own:
            warnings += _about_override(effect, new, expiries)
        if effect.is_side_effect or not (is_own and action in _SELF_EXPLANATORY):
            effects.append(effect)
    return Review(effect_lines(effects), warnings)


def _about_override(effect: Effect, document: Value, expiries: list[Expiry]) -> list[str]:
    flag = effect.new
    if flag is None or flag.audience is None or flag.enabled:
        return []
    found = turning_on(document, flag.path, expiries)
    if found is None:
        return []
    _, later = found
    return [f"the flag is off only until its override expires. Then it is {describe(later)}"]
