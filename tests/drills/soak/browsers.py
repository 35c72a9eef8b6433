"""One tab for each node polls its public port, with the requests of OpenFeature's provider for the web."""

import json
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException

from tests.drills.soak.cluster import PUBLIC_PORT
from tests.drills.soak.document import INSIDER, flag_of, public_keys
from tests.drills.soak.evidence import Read, Tab
from tests.lab.http_client import connect, request_on

POLL_INTERVAL_S = 10.0
RESPONSE_TIME_MAX_S = 20.0
BODY = json.dumps({"context": {"targetingKey": INSIDER}}).encode()
KEEPS_ITS_FLAGS = {HTTPStatus.NOT_MODIFIED, HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE}


class Browsers:
    """A tab also polls a node that is starting, and keeps its ETag across that node's restarts."""

    def __init__(self, members, evidence):
        self._tabs = {member: Tab(member.name) for member in members}
        self._etags = {}
        self._keys_by_name = {flag_of(key): key for key in public_keys()}
        self._failures = evidence.failures
        evidence.tabs = list(self._tabs.values())

    def run(self, stopping):
        while True:
            for member in self._tabs:
                if stopping.wait(POLL_INTERVAL_S / len(self._tabs)):
                    return
                self._poll(member)

    def poll_all(self):
        for member in self._tabs:
            self._poll(member)

    def _poll(self, member):
        tab = self._tabs[member]
        try:
            response = self._request(member)
        except OSError, HTTPException:
            tab.polls[None] += 1
            return
        tab.polls[response.status] += 1
        if response.status == HTTPStatus.OK:
            self._etags[member] = response.header("ETag")
            self._record(tab, response.json()["flags"])
        elif response.status not in KEEPS_ITS_FLAGS:
            self._failures.append(f"{member.name} responded to a tab with {response.status}: {response.text}")

    def _request(self, member):
        headers = {"Content-Type": "application/json"}
        if member in self._etags:
            headers["If-None-Match"] = self._etags[member]
        with closing(connect(member.node.host, member.node.machine, RESPONSE_TIME_MAX_S, PUBLIC_PORT)) as connection:
            return request_on(connection, "POST", "/ofrep/v1/evaluate/flags", BODY, headers)

    def _record(self, tab, flags):
        values = {flag["key"]: flag.get("value") for flag in flags}
        wrong_names = sorted(values.keys() ^ self._keys_by_name.keys())
        if wrong_names:
            names = ", ".join(wrong_names[:5])
            self._failures.append(f"wrong public names: {tab.node} added or omitted {names}")
            return
        for name, value in values.items():
            key = self._keys_by_name[name]
            is_change = key not in tab.values or tab.values[key] != value
            if is_change:
                tab.values[key] = value
                tab.reads.append(Read(key, value, time.monotonic()))
