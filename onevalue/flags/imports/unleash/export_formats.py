"""Read the features from each of Unleash's JSON formats."""

from collections import defaultdict

from onevalue.flags.imports.fields import FormatError, Record, is_set, items, naming, optional, records, required, text

UNKNOWN_STRATEGY = {"name": "(not in the file)"}  # it admits nobody


def features_of(export: Record) -> list[Record]:
    """Return the features as /api/client/features has them."""
    if "events" in export:
        raise FormatError("it is a response of the delta API")
    required(export, "features", list)
    features = _joined_tables(export) if "featureStrategies" in export else records(export, "features")
    features = [feature for feature in features if not (feature.get("archived") or feature.get("archivedAt"))]
    if features and not any("enabled" in feature for feature in features):  # as in the admin API's list
        raise FormatError("no flag has the field enabled")
    names = set()
    for feature in features:
        name = required(feature, "name", str)
        if name in names:
            raise FormatError(f"two flags are called {name}")
        names.add(name)
    return [*map(_with_strategies, features)]


def _with_strategies(feature: Record) -> Record:
    """Only an empty list of strategies is known to mean everyone."""
    with naming("flag", feature["name"]):
        if "strategies" in feature:
            return feature
        if is_set(feature, "enabled"):
            raise FormatError("the field strategies is missing")
    return feature | {"strategies": [UNKNOWN_STRATEGY]}


def _joined_tables(export: Record) -> list[Record]:
    """Return the features from the Export button's file, or from an older export of the whole state."""
    features = {}
    for feature in records(export, "features"):
        features[required(feature, "name", str)] = {**feature, "enabled": False, "strategies": []}
    required(export, "featureEnvironments", list)
    states = records(export, "featureEnvironments")
    strategies = _strategies_in(export)
    environments = {text(row, "environment") for row in [*states, *strategies]} - {""}
    if len(environments) > 1:
        raise FormatError(f"it is an export of several environments ({', '.join(sorted(environments))})")
    # An export of the whole state may have rows for archived flags, without the flags.
    for state in states:
        if feature := features.get(required(state, "featureName", str), {}):
            feature["variants"] = state.get("variants") or feature.get("variants")
            feature["enabled"] = state.get("enabled")
    for strategy in strategies:
        if feature := features.get(required(strategy, "featureName", str), {}):
            feature["strategies"].append(strategy)
    for child in records(export, "dependencies"):
        if feature := features.get(required(child, "feature", str), {}):
            feature["dependencies"] = records(child, "dependencies")
    for feature in features.values():
        # Only in what SDKs get is the lack of strategies known to mean everyone.
        feature["strategies"] = feature["strategies"] or [UNKNOWN_STRATEGY]
    return list(features.values())


def _strategies_in(export: Record) -> list[Record]:
    """Return the strategies of all flags in the order of their evaluation, each with its name and its segments."""
    segment_ids = defaultdict(list)
    for link in records(export, "featureStrategySegments"):
        segment_ids[str(link.get("featureStrategyId"))].append(required(link, "segmentId", int))
    strategies = []
    for strategy in records(export, "featureStrategies"):
        name = strategy.get("name") or strategy.get("strategyName")
        segments = items(strategy, "segments", int) or segment_ids[str(strategy.get("id"))]
        strategies.append(strategy | {"name": name, "segments": segments})
    return sorted(strategies, key=lambda strategy: optional(strategy, "sortOrder", int) or 0)
