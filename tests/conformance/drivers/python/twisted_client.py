"""The conformance driver for the Twisted client."""

import os
from pathlib import Path

from protocol import evaluate_with, serve
from twisted.internet.ssl import Certificate
from twisted.internet.task import react
from twisted.internet.threads import blockingCallFromThread, deferToThread
from twisted.web.client import BrowserLikePolicyForHTTPS

from onevalue.client import Client


def main(reactor):
    tls = None
    if ca_file := os.environ.get("ONEVALUE_CA_FILE"):
        tls = BrowserLikePolicyForHTTPS(Certificate.loadPEM(Path(ca_file).read_bytes()))
    token = os.environ.get("ONEVALUE_TOKEN") or None
    flags = Client(reactor, os.environ["ONEVALUE_URL"].split(","), token=token, tls=tls).watch()

    def evaluate(*question, **fields):
        return blockingCallFromThread(reactor, evaluate_with, flags, *question, **fields)

    return deferToThread(serve, evaluate)


react(main)
