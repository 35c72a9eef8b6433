"""`--ofrep`, `--ofrep-public`, `--flagd` and `--flags-file`. Each imports its libraries only if its option is set."""
# ruff: noqa: PLC0415

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial

from onevalue.common.monitoring.logs import class_log
from onevalue.common.monitoring.problems import Problem
from onevalue.common.net.addresses import HttpAddress
from onevalue.common.scheduling.repeating_service import RepeatingService
from onevalue.features.flagd_and_ofrep.health import FlagHealth
from onevalue.features.flagd_and_ofrep.warm_up import WarmUp
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.flagd_document import room_problems
from onevalue.node.assembly import Parts
from onevalue.node.cluster.join_targets import join_targets
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.node.sync_gate import SyncGate
from onevalue.node.value_file import FILE_READERS, HEALTHY_HELP, ValueFile
from onevalue.programs.streams.records import UnlistedReader
from onevalue.replication.freshness import Freshness
from onevalue.store.state import State
from onevalue.web.context import Context
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import TEXT, Description, listed
from onevalue.web.router import Routes
from onevalue.writing.validation.flag_guards import hidden_by_flags

RECORD_INTERVAL_S = 600.0
WITHHELD_HELP = "1 while the node exports no flags, because its value may be older than what programs have."


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> list[Feature]:
    """Build the OFREP routes, the public port, the sync server and the flags file, as far as options enable them."""
    health = FlagHealth(parts, has_flagd=bool(config.flagd or config.flags_file))
    has_exports = bool(config.flagd or config.flags_file or config.ofrep_public)
    has_peers = bool(join_targets(config, runtime))
    gate = (ExportGate if has_exports else SyncGate)(parts, has_peers=has_peers, join_timeout_s=config.join_timeout_s)
    built = Feature(serves_flags=True, checks=[health.problems], copies=[gate])
    if config.ofrep:
        routes = partial(_ofrep_routes, health, parts, gate.freshness)
        built = replace(built, routes=routes, write_guards=[hidden_by_flags])
        built = replace(built, status=health.ofrep_status, description=_ofrep_description)
    if not isinstance(gate, ExportGate):
        return [built]
    built = replace(built, gauges=gate.gauges)
    if config.flagd or config.flags_file:
        built = _with_flagd(built, config, runtime, parts, health, gate)
    if config.ofrep_public:
        return [built, _public_feature(config.ofrep_public, runtime, parts, gate.freshness)]
    return [built]


def _ofrep_routes(
    health: FlagHealth, parts: Parts, freshness: Freshness, context: Context, http: HttpParts
) -> list[Routes]:
    from onevalue.features.flagd_and_ofrep.ofrep.routes import OfrepRoutes

    routes = OfrepRoutes(
        clock=context.clock,
        store=context.store,
        writer=context.writer,
        access=context.access,
        watchers=http.watchers,
        health=health,
        freshness=freshness,
        on_use=partial(parts.readers.add, UnlistedReader("OFREP clients")),
    )
    return [routes]


def _public_feature(address: HttpAddress, runtime: Runtime, parts: Parts, freshness: Freshness) -> Feature:
    from onevalue.features.flagd_and_ofrep.ofrep.public_port import PublicPort

    port = PublicPort(address, runtime, parts, freshness)
    field = {"type": "object", "description": "the address, clients, requests and refusals of --ofrep-public"}
    return Feature(
        services=[port],
        clients=port.figures,
        connections_max=port.connections_max,
        description=lambda: Description(status={"ofrep_public": field}),
        readers=[UnlistedReader("browsers", gets_only_browser_flags=True)],
    )


def _with_flagd(
    built: Feature, config: NodeConfig, runtime: Runtime, parts: Parts, health: FlagHealth, gate: ExportGate
) -> Feature:
    WarmUp(runtime.reactor, parts.store).setServiceParent(gate)
    recorder = UseRecorder(parts)
    recorder.setServiceParent(gate)
    built = replace(built, findings=health.findings)
    if config.flags_file is not None:
        file = FlagsFile(reactor=runtime.reactor, store=parts.store, path=config.flags_file)
        gate.freshness.became_fresh.connect(lambda: file.setServiceParent(gate))  # which starts it
        built = replace(built, checks=[*built.checks, file.problems, partial(_file_problems, health)])
        recorder.uses.append(lambda: [""])
        built = replace(built, gauges=lambda: gate.gauges() | file.gauges())
        built = replace(built, written=file.written, readers=[FILE_READERS], advisory_checks=[file.advisories])
    if config.flagd is not None:
        from onevalue.features.flagd_and_ofrep.flagd_sync.server import SyncService

        server = SyncService(config, runtime, parts, health, gate.freshness)
        recorder.uses.append(server.selectors)
        built = replace(built, services=[server], clients=server.figures)
        built = replace(built, checks=[*built.checks, server.problems], exposure_checks=[server.exposure])
        built = replace(built, connections_max=server.connections_max - runtime.spare_files)
        # This includes the streams within its own share, which gives HTTP time to return the files.
        built = replace(built, spare_files_claimed=lambda: len(server.connections))
        if config.flagd_proxied is not None:
            from onevalue.features.flagd_and_ofrep.flagd_sync.proxied_port import ProxiedPort

            built = replace(built, services=[server, ProxiedPort(server, config.flagd_proxied)])
    return built


def _ofrep_description() -> Description:
    hidden = listed(TEXT, description="the keys that OFREP omits because they look like misplaced audiences, if any")
    return Description(status={"hidden_from_ofrep": hidden})


def _file_problems(health: FlagHealth) -> Iterator[Problem]:
    return room_problems(health.export.flagd_document(), "the readers of --flags-file", "use --flagd with selectors")


class UseRecorder(RepeatingService):
    """Renews the cluster's record of the selectors that `uses` return."""

    _log = class_log("onevalue.features.flags.feature.UseRecorder")

    name = "recorder of flagd's readers"

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts.clock, RECORD_INTERVAL_S)
        self.uses: list[Callable[[], Iterable[str]]] = []
        self._flagd_selectors = parts.flagd_selectors

    def startService(self) -> None:
        super().startService()
        self._tick()

    def _tick(self) -> None:
        for selectors in self.uses:
            for selector in selectors():
                self._flagd_selectors.record(selector)


class ExportGate(SyncGate):
    """Holds back the sync stream, the public port and the flags file until the value is fresh."""

    _log = class_log("onevalue.features.flags.feature.ExportGate")

    def gauges(self) -> dict[str, tuple[str, float]]:
        return {"onevalue_flags_withheld": (WITHHELD_HELP, not self.freshness.is_fresh)}

    def _initial_sync_ended(self) -> None:
        super()._initial_sync_ended()
        if not self.freshness.is_fresh:
            self._log.info("not exporting flags until a value is written here or received from a member")


class FlagsFile(ValueFile):
    """`--flags-file`: the export as a file, for programs that must start while their node is down."""

    _log = class_log("onevalue.features.flags.feature.FlagsFile")

    name = "flags file"
    _exported: tuple[State, bytes] | None = None

    def gauges(self) -> dict[str, tuple[str, float]]:
        return {"onevalue_flags_file_healthy": (HEALTHY_HELP, self.problem is None)}

    def content(self, state: State) -> bytes:
        if self._exported is None or self._exported[0] is not state:
            self._exported = state, export(state.value).flagd_json()
        return self._exported[1]
