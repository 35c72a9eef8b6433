"""The conformance driver for the Twisted client."""

import os

from protocol import evaluate_with, serve
from twisted.internet.task import react
from twisted.internet.threads import blockingCallFromThread, deferToThread

from onevalue.client import Client


def main(reactor):
    flags = Client(reactor, [os.environ["ONEVALUE_URL"]]).watch()

    def evaluate(*question, **fields):
        return blockingCallFromThread(reactor, evaluate_with, flags, *question, **fields)

    return deferToThread(serve, evaluate)


react(main)
