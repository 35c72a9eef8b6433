"""Which results a node withholds until it has caught up, because a kill switch that it has missed would change them."""

import json

from onevalue.document.switches import switched_off
from onevalue.document.values import canonical
from onevalue.features.flagd_and_ofrep.evaluation import Flag, Response
from onevalue.flags.shapes import FLAGD


def is_on(flag: Flag, response: Response) -> bool:
    """Return whether a response has a value that a switch can take away. A plain setting has no switch."""
    result = json.loads(response[1])
    if "value" not in result:
        return False
    value = result["value"]
    if isinstance(value, bool):
        return value
    if flag.exported.kind is FLAGD or result["reason"] == "TARGETING_MATCH":  # a variant, or an exception
        return True
    text = canonical(value)
    return switched_off(text) != text  # a group with a switch that is on
