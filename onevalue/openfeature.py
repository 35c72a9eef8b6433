"""The public import path of the OpenFeature provider, which is implemented in `onevalue.client.provider`."""

from onevalue.client.provider import Provider

__all__ = ["Provider"]
