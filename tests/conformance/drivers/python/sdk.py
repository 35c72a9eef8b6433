"""Answers the questions of a driver through the OpenFeature SDK."""

from openfeature import api
from openfeature.evaluation_context import EvaluationContext

client = api.get_client()


def evaluate(flag, user, attributes, variant=False):
    context = EvaluationContext(user or None, attributes)
    if variant:
        details = client.get_string_details(f"{flag}.variant", "", context)
    else:
        details = client.get_boolean_details(flag, False, context)
    return None if details.error_code else details.value
