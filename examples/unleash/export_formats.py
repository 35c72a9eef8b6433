"""Read the features from each of Unleash's JSON formats, for convert.py."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

Object = dict[str, Any]

UNKNOWN_STRATEGY = {"name": "(not in the export)"}  # it admits nobody


class FormatError(Exception):
    """The file is not an export that this script can read."""


@contextmanager
def naming(feature: Object) -> Iterator[None]:
    """Turn an error about a malformed feature into a FormatError that names it."""
    try:
        yield
    except KeyError as error:
        raise FormatError(f"the flag {feature['name']!r} lacks the field {error}") from None
    except (AttributeError, TypeError) as error:
        raise FormatError(f"the flag {feature['name']!r} is malformed ({error})") from None


def features_of(export: Object) -> list[Object]:
    """Return the features as /api/client/features has them."""
    if "events" in export:
        raise FormatError("it is a response of the delta API")
    features = joined_tables(export) if "featureStrategies" in export else export["features"]
    features = [feature for feature in features if not (feature.get("archived") or feature.get("archivedAt"))]
    if not features:  # `apply --prune` would remove all that were converted earlier
        raise FormatError("it has no flags")
    if not any("enabled" in feature for feature in features):  # as in the admin API's list. All would be turned off
        raise FormatError("no flag has the field 'enabled'")
    for feature in features:
        if not feature.get("enabled"):
            feature.setdefault("strategies", [UNKNOWN_STRATEGY])
    return features


def joined_tables(export: Object) -> list[Object]:
    """Return the features from the Export button's file, or from an older export of the whole state."""
    features = {feature["name"]: {**feature, "enabled": False, "strategies": []} for feature in export["features"]}
    states = export["featureEnvironments"]
    strategies = export["featureStrategies"]
    environments = {row["environment"] for row in [*states, *strategies] if row.get("environment")}
    if len(environments) > 1:
        raise FormatError(f"it is an export of several environments ({', '.join(sorted(environments))})")
    # An export of the whole state may have rows for archived flags, without the flags.
    for state in states:
        if feature := features.get(state["featureName"]):
            feature["variants"] = state.get("variants") or feature.get("variants")
            if "enabled" in state:
                feature["enabled"] = state["enabled"]
            else:
                feature.pop("enabled", None)
    segment_ids = defaultdict(list)
    for link in export.get("featureStrategySegments") or []:
        segment_ids[link["featureStrategyId"]].append(link["segmentId"])
    for strategy in strategies:
        if feature := features.get(strategy["featureName"]):
            name = strategy.get("name") or strategy.get("strategyName")
            segments = strategy.get("segments") or segment_ids[strategy.get("id")]
            feature["strategies"].append(strategy | {"name": name, "segments": segments})
    for child in export.get("dependencies") or []:
        features[child["feature"]]["dependencies"] = child["dependencies"]
    for feature in features.values():
        # Only in what SDKs get is the lack of strategies known to mean everyone.
        feature["strategies"] = feature["strategies"] or [UNKNOWN_STRATEGY]
    return list(features.values())
