"""The conformance driver for `onevalue.openfeature.Provider`."""

from contextlib import suppress

from openfeature import api
from openfeature.exception import ProviderNotReadyError
from protocol import serve
from sdk import evaluate

from onevalue.openfeature import Provider

with suppress(ProviderNotReadyError):  # the provider retries
    api.set_provider_and_wait(Provider())
serve(evaluate)
