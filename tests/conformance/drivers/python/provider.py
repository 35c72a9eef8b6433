"""The conformance driver for flagd's Python provider."""

import os
from contextlib import suppress

from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ProviderNotReadyError
from protocol import serve


def evaluate(flag, user, attributes, variant=False):
    context = EvaluationContext(user or None, attributes)
    if variant:
        details = client.get_string_details(f"{flag}.variant", "", context)
    else:
        details = client.get_boolean_details(flag, False, context)
    return None if details.error_code else details.value


with suppress(ProviderNotReadyError):  # the provider retries
    api.set_provider_and_wait(FlagdProvider())
client = api.get_client()
serve(evaluate)
os._exit(0)  # gRPC's threads would keep the process alive
