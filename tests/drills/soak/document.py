"""The document of the drill. A key such as `shop.limit_012` is a field of one team's object.

A switch is a boolean. Any other key holds the number of the write that set it, so its value identifies that write.
"""

TEAMS = ("shop", "search", "billing")
KEY_COUNT = 400
SWITCH_COUNT = 30


def initial_keys():
    keys = {}
    for number in range(KEY_COUNT):
        team = TEAMS[number % len(TEAMS)]
        if number < SWITCH_COUNT:
            keys[f"{team}.switch_{number:03}"] = True
        else:
            keys[f"{team}.limit_{number:03}"] = 0
    return keys


def is_switch(key):
    return ".switch_" in key


def nested(keys):
    """Return the document, or the merge patch, that has these keys."""
    document = {}
    for key, value in keys.items():
        team, field = key.split(".")
        document.setdefault(team, {})[field] = value
    return document


def flattened(document):
    return {f"{team}.{field}": value for team, fields in document.items() for field, value in fields.items()}
