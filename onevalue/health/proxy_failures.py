"""Weigh the evidence that a proxy has died, after streams have closed together at its address (joint_endings.py).

Two ordinary events look similar. When an application is stopped, all its hosts go, but other applications stay. When a
host is scaled in, its own proxy and several applications go, but those applications run on at other hosts.
"""

from collections import defaultdict
from collections.abc import Sequence

from onevalue.common.problems import NAMED_MAX, Problem, SharedProblem
from onevalue.common.wording import first_few
from onevalue.health.missing_programs import Missing
from onevalue.programs.dismissals import dismiss_command
from onevalue.programs.stream_table import StreamTable
from onevalue.programs.streams import Ending


def blaming_dead_proxies(missing: Sequence[Missing], table: StreamTable) -> list[Missing]:
    """Return the same programs, without `may_have_ended` where only a proxy's failure explains their absence."""
    cut_off = set()
    for address, programs in _closed_by_address(missing).items():
        if table.has_open_stream(address) or not _have_several_hosts(programs):
            continue
        overdue = [program for program in programs if program.is_overdue]
        if len(_vanished_applications(overdue, table)) > 1:
            cut_off.update(programs)
    return [program._replace(may_have_ended=False) if program in cut_off else program for program in missing]


def possibly_cut_off(missing: Sequence[Missing], table: StreamTable) -> list[Missing]:
    """Return the programs that get a warning: either they were stopped, or their proxy has died."""
    suspects = []
    for programs in _closed_by_address(missing).values():
        if _have_several_hosts(programs) or _vanished_applications(programs, table):
            suspects += [program for program in programs if not program.is_alarming]
    return suspects


def proxy_warning(suspects: Sequence[Missing], *, is_shared: bool) -> Problem:
    streams = [program.stream for program in suspects]
    names = sorted({stream.name for stream in streams})
    peers = sorted({stream.address or stream.member for stream in streams})
    text = (
        f"programs behind {first_few(peers, NAMED_MAX)} disconnected together,"
        f" and may have ended or lost their proxy: {first_few(names, NAMED_MAX)}"
    )
    remedy = f"check that proxy and its certificate. If they were stopped on purpose: {dismiss_command(names[0])}"
    return SharedProblem(text, remedy) if is_shared else Problem(text, remedy)


def _closed_by_address(missing: Sequence[Missing]) -> dict[str, list[Missing]]:
    groups = defaultdict(list)
    for program in missing:
        if program.stream.ending is Ending.CLOSED:
            groups[program.stream.address].append(program)
    return groups


def _have_several_hosts(programs: Sequence[Missing]) -> bool:
    hostnames = {program.stream.traits.hostname for program in programs}
    return len(hostnames - {""}) > 1


def _vanished_applications(programs: Sequence[Missing], table: StreamTable) -> set[str]:
    names = {program.stream.name for program in programs}
    return {name for name in names if not table.has_open_stream_named(name)}
