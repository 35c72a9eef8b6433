"""The public import path of the asyncio client, which is implemented in `onevalue.client.aio`."""

from onevalue.client.aio import get, patch, set, watch  # noqa: A004  # as everywhere

__all__ = ["get", "patch", "set", "watch"]
