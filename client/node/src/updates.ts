// Find what a node has that the program lacks, while the node lacks some of the program's writes.
//
// A node that knows the program's cursor says so itself. Between its two streams, the program does the same as
// `update_for` in onevalue/store/crdt/cursor.py, so that no write waits for a connection.
import { isDeepStrictEqual } from "node:util";
import type { NodeState } from "./node_state";
import { onlyIn, type Override, overridesField, overridesIn, replacesValue, turnsOff } from "./overrides";
import { idOf, isWithin, Writes } from "./paths";
import type { Behind, Cursor, Dot, Entry, Path, Write } from "./protocol";
import { offPosition } from "./switches";
import { areComparable, changedCursor, hasSeen, lists, united, type Version } from "./versions";

export interface Update {
  /** The keys that were set or removed. */
  written: Path[];
  stage: Behind["stage"];
  /** The program's cursor afterwards. */
  cursor: Cursor;
}

/** Returns the update in the node's newest event. It is for the state that the program had when it connected. */
export function updateIn(node: NodeState): Update | undefined {
  const behind = node.event?.behind;
  if (!behind?.cursor) return undefined;
  return { written: behind.written, stage: behind.stage, cursor: changedCursor(node.cursor, behind.cursor) };
}

/** Returns the update that the node would send if it knew the program's state; undefined if only the node can tell. */
export function updateFrom(ours: Version, node: NodeState): Update | undefined {
  const writes = node.writesNewTo(ours.cursor);
  if (!writes || !node.version || !areComparable(ours, node.version)) return undefined;
  const takes = takesRollout(ours.cursor, node.cursor, writes);
  const rollout = (takes ? node.cursor.rollout : ours.cursor.rollout) ?? null;
  const overrides = overridesField(pendingOverrides(ours.cursor, node, writes));
  const isInSameStage =
    isDeepStrictEqual(rollout, node.cursor.rollout) && Object.keys(node.event?.stage ?? {}).length;
  let stage: Update["stage"] = rollout ? "keep" : "drop";
  if (takes || isInSameStage) stage = "take";
  const cursor = changedCursor(united(ours.cursor, node.cursor), { rollout, overrides });
  return { written: writes.flatMap(({ keys }) => keys), stage, cursor };
}

function takesRollout(ours: Cursor, theirs: Cursor, writes: Write[]): boolean {
  if (!isDeepStrictEqual(ours.rollout, theirs.rollout)) {
    if (theirs.rollout && hasSeen(ours, theirs.rollout as Dot)) return false; // an ended rollout never returns
    if (ours.rollout && hasSeen(theirs, ours.rollout as Dot)) return true; // the node has ended the program's
  }
  return writes.some((write) => write.is_stage);
}

/** Returns the overrides that neither side has ended. */
function pendingOverrides(cursor: Cursor, node: NodeState, writes: Write[]): Override[] {
  const ours = overridesIn(cursor);
  const theirs = overridesIn(node.cursor);
  const onlyTheirs = onlyIn(theirs, ours);
  const begun = onlyTheirs.filter(({ dot }) => !lists(cursor, dot));
  const onlyOurs = onlyIn(ours, theirs).filter(({ dot }) => !lists(node.cursor, dot));
  const replacements = [
    ...begun.map(({ key, time }) => ({ key, time, isPermanent: false })),
    ...writes.flatMap(({ keys, time }) => keys.map((key) => ({ key, time, isPermanent: true }))),
  ];
  return [...onlyIn(theirs, onlyTheirs), ...begun, ...notEnded(onlyOurs, replacements, node)];
}

interface Replacement {
  key: Path;
  time: number;
  isPermanent: boolean;
}

/** As in a merge, only a later permanent write ends an override. But a kill by a slow clock must arrive too. */
function notEnded(overrides: Override[], replacements: Replacement[], node: NodeState): Override[] {
  if (!overrides.length) return overrides;
  const positions = switchPositions(node.flags);
  const overridden = new Writes(overrides.map(({ key }) => key));
  const rivals = replacements.filter(({ key }) => overridden.touch(key));
  return overrides.filter((override) => {
    const overlapping = rivals.filter(({ key }) => isWithin(key, override.key) || isWithin(override.key, key));
    return !overlapping.some(({ key, time, isPermanent }) =>
      time > override.time ? isPermanent : positions.get(idOf(key)) === false && !turnsOff(override),
    );
  });
}

/** Returns whether each switch is on, by the id of its key. */
function switchPositions(flags: Map<string, Entry>): Map<string, boolean> {
  const switches = [...flags.values()].flatMap((entry) => entry.switches);
  return new Map(switches.map((each) => [idOf(each[0]), each[1] !== offPosition(each)]));
}

/** The keys of an update, by what they may do. */
export interface Changes {
  all: Writes;
  /** Those that may give a flag to more users: the later writes, and the overrides that have ended. */
  later: Writes;
  /** The switches whose override has ended above the program's own kill. */
  killed: Path[];
  /** Whether the rollout's stage comes from an older write; undefined if it has not changed. */
  isStageOlder: boolean | undefined;
  /** The program's next `Facts.isOnBeneath`. */
  isOnBeneath: Record<string, boolean>;
}

/** What the program has before an update. */
interface Held {
  cursor: Cursor;
  isOnBeneath: Record<string, boolean>;
  flags: Map<string, Entry>;
}

export function changesOf(update: Update, node: NodeState, held: Held): Changes {
  const isLater = ({ time }: { time: number }) => time > node.olderUntil;
  const before = overridesIn(held.cursor).filter(replacesValue);
  const after = overridesIn(update.cursor).filter(replacesValue);
  const begun = onlyIn(after, before);
  const onlyOurs = onlyIn(after, overridesIn(node.cursor));
  const ended = onlyIn(before, after)
    .filter((override) => !isCovered(override, onlyOurs))
    .map(({ key }) => key);
  const writes = node.writesNewTo(held.cursor) ?? undatedWrites(update, node, held, begun);
  const permanent = writes.filter(isLater).flatMap(({ keys }) => keys);
  const later = [...permanent, ...begun.filter(isLater).map(({ key }) => key)];

  const killed = killsBeneath(ended, new Writes(later), onlyOurs, node, held);
  const resumed = ended.filter((key) => !killed.has(key));
  const stageWrite = writes.find((write) => write.is_stage);
  return {
    all: new Writes([...update.written, ...begun.map(({ key }) => key), ...resumed]),
    later: new Writes([...later, ...resumed]),
    killed: [...killed],
    isStageOlder: stageWrite && !isLater(stageWrite),
    isOnBeneath: positionsBeneath(after, new Writes(permanent), node, held),
  };
}

/** The end of an override changes nothing beneath a later one. */
function isCovered({ key, time }: Override, others: Override[]): boolean {
  return others.some((other) => other.time > time && idOf(other.key) === idOf(key));
}

/** A node of 0.15 dates only its last write. */
function undatedWrites(update: Update, node: NodeState, held: Held, begun: Override[]): Omit<Write, "dot">[] {
  const time = node.event?.time ?? 0;
  const overridden = new Set(begun.map(({ key }) => idOf(key)));
  const write = { time, keys: update.written.filter((key) => !overridden.has(idOf(key))) };
  const hasNewRollout = !isDeepStrictEqual(update.cursor.rollout, held.cursor.rollout);
  return [hasNewRollout ? { ...write, is_stage: true } : write];
}

/** Returns the keys of ended overrides that leave a switch on at the node, although the program has it off beneath. */
function killsBeneath(ended: Path[], later: Writes, onlyOurs: Override[], node: NodeState, held: Held): Set<Path> {
  const paused = new Set(onlyOurs.filter(turnsOff).map(({ key }) => idOf(key)));
  const isOffBeneath = (id: string) => paused.has(id) || held.isOnBeneath[id] === false;
  const kills = ended.filter((key) => isOffBeneath(idOf(key)) && !later.replace(key));
  if (!kills.length) return new Set();
  const positions = switchPositions(node.flags);
  return new Set(kills.filter((key) => positions.get(idOf(key)) !== false));
}

/** Beneath a new override of the node lies the program's own position, unless the node has a later permanent write. */
function positionsBeneath(
  overrides: Override[],
  later: Writes,
  node: NodeState,
  held: Held,
): Record<string, boolean> {
  if (!overrides.length) return {};
  const ours = switchPositions(held.flags);
  const theirs = new Map(node.event?.overridden.map(([key, isOn]) => [idOf(key), isOn]));
  const positions: Record<string, boolean> = {};
  for (const { key } of overrides) {
    const id = idOf(key);
    const isOn = later.replace(key) ? theirs.get(id) : (held.isOnBeneath[id] ?? ours.get(id));
    if (isOn !== undefined) positions[id] = isOn;
  }
  return positions;
}
