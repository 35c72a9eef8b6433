"""The conformance driver for the Twisted client."""

import os

from protocol import serve
from twisted.internet.task import react
from twisted.internet.threads import blockingCallFromThread, deferToThread

from onevalue.client import Client


def main(reactor):
    flags = Client(reactor, [os.environ["ONEVALUE_URL"]]).watch()

    def evaluate(flag, user, attributes):
        return blockingCallFromThread(reactor, lambda: flags.enabled(flag, user or None, default=None, **attributes))

    return deferToThread(serve, evaluate)


react(main)
