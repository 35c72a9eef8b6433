"""Writes whose authors have not seen a kill. None of them names the flag's switch, so none may turn it on."""

import json

from onevalue.document.paths import patched


class CarelessWriters:
    """Each method gets the document, and the name and the "on" of a flag in `.shop` that is off."""

    def __init__(self, writers, rng):
        self._writers = writers
        self._rng = rng

    def write(self, document, name, on):
        ways = (self._stale_document, self._document_without_flag, self._number, self._twin, self._rules, self._removal)
        self._rng.choice(ways)(document, name, on)

    def _replace(self, document):
        if self._rng.random() < 0.5:
            self._writers.command("script", "set", json.dumps(document))
        else:
            self._writers.request("PUT", "/v1/value", json.dumps(document))

    def _stale_document(self, document, name, on):
        self._replace({**document, "shop": {**document["shop"], name: on}})

    def _document_without_flag(self, document, name, _on):
        self._replace(patched(document, {"shop": {name: None}}))

    def _number(self, *_):
        self._writers.request("GET", self._rng.choice(("/set/1", "/notify/1/1000")))

    def _twin(self, _document, name, _on):
        self._writers.request("PATCH", "/v1/value", json.dumps({f"shop.{name}": True}))

    def _rules(self, _document, name, on):
        if isinstance(on, dict) and "targeting" in on:
            self._writers.command("script", "set", f".shop.{name}.targeting={json.dumps(on['targeting'])}")

    def _removal(self, _document, name, _on):
        self._writers.report_default(f"shop.{name}")
        self._writers.command("script", "set", f".shop.{name}=null")
