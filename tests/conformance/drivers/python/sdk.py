"""Answers the questions of a driver through the OpenFeature SDK."""

from openfeature import api
from openfeature.evaluation_context import EvaluationContext
from protocol import DEFAULTS

client = api.get_client()


def evaluate(flag, user, attributes, kind="boolean", **fields):
    context = EvaluationContext(user or None, attributes)
    if kind == "details":
        details = getattr(client, f"get_{fields['type']}_details")(flag, DEFAULTS[fields["type"]], context)
        return [details.value, details.variant]
    if kind == "string":
        details = client.get_string_details(flag, "", context)
    elif kind == "integer":
        details = client.get_integer_details(flag, -1, context)
    else:
        details = client.get_boolean_details(flag, False, context)
    return None if details.error_code else details.value
