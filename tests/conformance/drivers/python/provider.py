"""The conformance driver for flagd's Python provider."""

import os
from contextlib import suppress

from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.exception import ProviderNotReadyError
from protocol import serve
from sdk import evaluate

with suppress(ProviderNotReadyError):  # the provider retries
    api.set_provider_and_wait(FlagdProvider())
serve(evaluate)
os._exit(0)  # gRPC's threads would keep the process alive
