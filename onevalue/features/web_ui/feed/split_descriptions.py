"""Say what a write did to a split. The audit trail has only its changed entries, so these splits may be partial."""

from collections.abc import Iterator

from onevalue.document.paths import ABSENT, Path, find, leaves, path_text
from onevalue.document.values import Value, is_same
from onevalue.features.web_ui.feed.name_descriptions import is_readable, only_in
from onevalue.features.web_ui.feed.rule_descriptions import rule_phrases
from onevalue.flags.audiences.splits import OFF, fields_of
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import BY, ENABLED_FOR, PINNED, SPLIT, VALUES, pins_in

_PIN_DEPTH = 3  # as in split.pinned.green


def split_has_words(inner: Path, split: Value) -> bool:
    """Return whether the change of a flag's field can be described. `split` has only that field."""
    if not isinstance(split, dict):
        return False
    weights, options = fields_of(split)
    if not all(type(weight) in {int, float} for weight in weights.values()):
        return False
    if not all(isinstance(given, str if name == BY else dict) for name, given in options.items()):
        return False
    within_pin = (ENABLED_FOR, *inner[_PIN_DEPTH:])
    return all(is_readable(within_pin, {ENABLED_FOR: pin}) for pin in pins_in(split).values())


def split_phrases(before: Value, after: Value, changed: set[Path], current: Value) -> Iterator[str]:
    """Compare the splits of two partial flags. The arguments are as for `rule_phrases`."""
    old, new = (find(flag, (SPLIT,), {}) for flag in (before, after))
    if () in changed and not (split_has_words((), old) and split_has_words((), new)):  # a whole flag is unchecked
        return
    old_weights, old_options = fields_of(old)
    new_weights, new_options = fields_of(new)
    for name in sorted(old_weights | new_weights):
        if name not in new_weights:
            yield f"removed the variant {shown(name)}"
        elif new_weights[name] != old_weights.get(name):
            yield f"gave the variant {shown(name)} the weight {shown(new_weights[name])}"
    if old_options.get(BY) != new_options.get(BY):
        yield f"chose variants by {shown(new_options.get(BY, 'user'))}"
    old_pins = pins_in(old_options)
    new_pins = pins_in(new_options)
    for variant in sorted({*old_pins, *new_pins}):
        yield from _of_pin(variant, old_pins.get(variant, {}), new_pins.get(variant, {}), changed, current)
    yield from _of_values(old_options.get(VALUES, {}), new_options.get(VALUES, {}))


def _of_pin(variant: str, old_pin: Value, new_pin: Value, changed: set[Path], current: Value) -> Iterator[str]:
    """A pin is compared as if it were the audience of a flag."""
    pin = (SPLIT, PINNED, variant)
    old: Value = {ENABLED_FOR: old_pin}
    new: Value = {ENABLED_FOR: new_pin}
    yield from (f"pinned {names} to {shown(variant)}" for names in only_in(new, old, ENABLED_FOR))
    yield from (f"unpinned {names} from {shown(variant)}" for names in only_in(old, new, ENABLED_FOR))
    written = {(ENABLED_FOR, *path[_PIN_DEPTH:]) for path in changed if path[:_PIN_DEPTH] == pin[: len(path)]}
    for phrase in rule_phrases(old, new, written, {ENABLED_FOR: find(current, pin, {})}):
        yield f"in the pin of {shown(variant)}, {phrase}"


def _of_values(before: Value, after: Value) -> Iterator[str]:
    """The trail lists an object field by field."""
    old, new = (dict(leaves(values)) for values in (before, after))
    for key in sorted(filter(None, old | new)):
        variant, *field = key
        subject = "the value without the flag" if variant == OFF else f"the value of {shown(variant)}"
        if field:
            subject = f"{shown(path_text(tuple(field))[1:])} in {subject}"
        if key not in new:
            yield f"removed {subject}"
        elif not is_same(old.get(key, ABSENT), new[key]):
            yield f"set {subject} to {shown(new[key])}"
