"""A program that uses all of the installed `onevalue-client`, with the node at ONEVALUE_URL. See check_client.py."""

import asyncio
import os
import pkgutil
import sys
from contextlib import suppress
from importlib import import_module

import onevalue
from onevalue import errors
from onevalue.aio import get, patch, watch

EXTRA_PACKAGES = ("OpenSSL", "hyperlink", "openfeature", "service_identity", "treq", "twisted", "zope")
FLAGS = {"checkout": True, "nav": {"enabled": True, "enabled_for": {"percent": 50}}}


def import_everything(may_be_missing: tuple[str, ...]) -> None:
    for module in pkgutil.walk_packages(onevalue.__path__, "onevalue."):
        try:
            import_module(module.name)
        except ModuleNotFoundError as error:
            if error.name not in may_be_missing:
                raise


def use_blocking_client() -> None:
    tag = onevalue.set(FLAGS, if_match="*").tag
    assert onevalue.get().value == FLAGS

    flags = onevalue.watch()
    fixed = onevalue.FixedFlags(FLAGS)
    users = [user for user in range(100) if flags.enabled("nav", user=user)]
    assert 0 < len(users) < 100
    assert users == [user for user in range(100) if fixed.enabled("nav", user=user)]

    onevalue.patch({"checkout": False})
    next(reading for reading in flags if not reading.value["checkout"])
    assert not flags.enabled("checkout", default=True)
    flags.stop()

    with suppress(errors.ConditionFailedError):
        onevalue.set(0, if_match=tag)
        sys.exit("a write with an old tag succeeded")
    with suppress(onevalue.UnfitValueError):
        onevalue.set(float("nan"))
        sys.exit("NaN was written")
    with suppress(onevalue.UnreachableError):
        onevalue.Nodes([os.environ["ONEVALUE_URL"].replace(":8080", ":1")]).get()
        sys.exit("a closed port responded")


async def use_asyncio_client() -> None:
    flags = await watch()
    await patch({"release": "v2"})
    async for reading in flags:
        if reading.value.get("release") == "v2":
            break
    assert (await get()).value == flags.value
    flags.stop()


async def use_twisted_client(reactor: object) -> None:
    client = import_module("onevalue.client").Client(reactor, [os.environ["ONEVALUE_URL"]])
    await client.set(FLAGS, if_match="*")
    watched = client.watch()
    await watched.ready()
    assert watched.enabled("checkout")
    await client.stop()


def use_provider() -> None:
    onevalue.set(FLAGS, if_match="*")
    api = import_module("openfeature.api")
    api.set_provider_and_wait(import_module("onevalue.openfeature").Provider())
    assert api.get_client().get_boolean_value("checkout", default_value=False)
    api.shutdown()


def main() -> None:
    if "--extras" in sys.argv[1:]:
        import_everything(may_be_missing=())
        use_provider()
        import_module("twisted.internet.task").react(use_twisted_client)
    else:
        use_blocking_client()
        asyncio.run(use_asyncio_client())
        import_everything(may_be_missing=EXTRA_PACKAGES)


if __name__ == "__main__":
    main()
