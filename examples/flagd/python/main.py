"""Evaluate a flag with flagd's provider, over TLS and with a token. See docs/guides/providers.md."""

import os
import time

import grpc
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.exception import ProviderNotReadyError

token = grpc.access_token_call_credentials(os.environ["ONEVALUE_TOKEN"])
credentials = grpc.composite_channel_credentials(grpc.ssl_channel_credentials(), token)
try:
    api.set_provider_and_wait(FlagdProvider(channel_credentials=credentials, stream_deadline_ms=20000))
except ProviderNotReadyError as error:  # the provider keeps trying
    print("using the defaults for now:", error.error_message)
while True:
    print("checkout:", api.get_client().get_boolean_value("shop.checkout", False), flush=True)
    time.sleep(1)
