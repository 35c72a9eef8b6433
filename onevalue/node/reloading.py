"""Reload tokens, the schema, keys, certificates and the files of features while the node runs. SIGHUP triggers this."""

import secrets
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial

from twisted.application.service import Service
from twisted.logger import Logger

from onevalue.common.errors import ConfigError
from onevalue.common.monitoring.problems import Problem
from onevalue.common.security.key_text import fingerprint
from onevalue.common.security.secret_files import KeyFile
from onevalue.common.security.tokens import TokenFile
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.node.assembly import Parts
from onevalue.node.credentials import path_to_reload
from onevalue.node.feature import Feature
from onevalue.node.monitoring.log_messages import warn
from onevalue.node.options.config import NodeConfig
from onevalue.node.options.declarations import SchemaFile
from onevalue.node.runtime import Runtime

_LOG = Logger(namespace="onevalue")


class Reloader(Service):
    """Runs the reload steps in order. A step that fails does not affect the others."""

    name = "reloader"

    def __init__(self) -> None:
        self.errors: list[str] = []
        self.around: Callable[[], AbstractContextManager[None]] = nullcontext
        self._steps: list[tuple[Callable[[], None], str]] = []

    def add(self, step: Callable[[], None], kept: str = "keeping the old configuration") -> None:
        """Add a step. For an invalid file it must raise ConfigError and change nothing; `kept` is then logged."""
        self._steps.append((step, kept))

    def reload(self) -> None:
        if not self.running:
            return
        _LOG.info("SIGHUP: reloading")
        self.errors = []
        with self.around():
            for step, kept in self._steps:
                try:
                    step()
                except ConfigError as error:
                    _LOG.error("{kept}: {why}", kept=kept, why=str(error))  # no traceback needed
                    self.errors.append(f"{kept}: {error}")
                except Exception:  # noqa: BLE001  # the other steps must still run
                    _LOG.failure("a reload step failed")
                    self.errors.append(f"{kept}: an unexpected error, which is in the node's log")

    def problems(self, host: str) -> list[Problem]:
        """Report rejected files. SIGHUP has no exit status, and a revoked token may still be valid."""
        remedy = "correct the file and reload again"
        return [Problem(f"the reload on {host} failed, {error}", remedy, here=True) for error in self.errors]


def make_reloader(config: NodeConfig, runtime: Runtime, parts: Parts, features: list[Feature]) -> Reloader:
    reloader = Reloader()
    parts.health.checks.append(partial(reloader.problems, config.name))
    if config.token_file is not None:
        reloader.add(partial(_reload_tokens, config.token_file, parts), "keeping the old tokens")
    for feature in features:
        reloader.add(feature.reload, feature.kept)
    if config.schema is not None:
        reloader.add(partial(_reload_schema, config.schema, parts), "keeping the old schema")
    if config.agent is not None and config.key_file is not None:
        reloader.add(partial(_reload_keys, config.key_file, runtime.envelope), "keeping the old keys")
    if config.ca_file is not None:
        reloader.add(runtime.authorities.reload, "keeping the old CAs")
    return reloader


def _reload_keys(file: KeyFile, envelope: Envelope) -> None:
    keys = file.read()
    envelope.keyring = Keyring(keys, secrets.token_bytes)
    _LOG.info("reloaded the keys, primary first: {keys}", keys=", ".join(map(fingerprint, keys)))


def _reload_schema(file: SchemaFile, parts: Parts) -> None:
    parts.writer.schema = schema = file.read()
    _LOG.info("reloaded the schema: {path}, hash {hash}", **schema.facts)
    warn(schema.warnings)
    if (refusal := schema.refusal(parts.store.current.whole)) is not None:
        warn([f"the current value does not match the schema: {refusal}"])


def _reload_tokens(file: TokenFile, parts: Parts) -> None:
    before = parts.health.exposure()
    parts.access.tokens = replace(file, path=path_to_reload(file.path)).read()
    _LOG.info("reloaded the tokens: {tokens}", tokens=str(parts.access.tokens))
    warn([warning for warning in parts.health.exposure() if warning not in before])
