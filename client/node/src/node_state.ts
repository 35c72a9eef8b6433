// What the node of one stream has, without I/O. See onevalue/client/streams/node_stream.py.
import { applyEdit, idOf } from "./paths";
import type { Announcement, Cursor, Entry, FlagsEvent, Write } from "./protocol";
import { changedCursor, hasSeen, newestOf, type Version } from "./versions";

interface Dated {
  cursor: Cursor;
  time: number;
}

export class NodeState {
  readonly flags = new Map<string, Entry>();
  cursor: Cursor = {};
  /** The newest event. Its `stage` and its facts are complete. */
  event: FlagsEvent | undefined;
  version: Version | undefined;
  /** Since when the node has had the program's flags without having all of its writes. */
  agreesSinceMs: number | undefined;
  #presentedUntil: number;
  #notedUntil: number;
  /** The last write of each key since the program last had all of them; undefined if the node has not said. */
  #writes: Map<string, Write> | undefined = new Map();

  /** @param presented is what the program had when it made the request, and `held` what it has now. */
  constructor(presented?: Dated, held = presented) {
    this.#presentedUntil = presented ? newestOf(presented) : 0;
    this.#notedUntil = held && held !== presented ? newestOf(held) : 0;
  }

  /** The time up to which a write at this node may precede one that the program has from elsewhere, in seconds. */
  get olderUntil(): number {
    return Math.max(this.#presentedUntil, this.#notedUntil);
  }

  get entries(): (Entry | null)[] {
    return [...this.flags.values(), ...Object.values(this.event?.stage ?? {})];
  }

  /** A write by a fast clock must not keep a flag off although someone turns it on from now on. */
  announce({ clock }: Announcement): void {
    if (typeof clock === "number") this.#presentedUntil = Math.min(this.#presentedUntil, clock);
  }

  /** Returns the names that the event changes. */
  apply(event: FlagsEvent): string[] {
    for (const [name, entry] of Object.entries(event.flags)) {
      if (entry) this.flags.set(name, entry);
      else this.flags.delete(name);
    }
    for (const [name, edits] of Object.entries(event.groups)) {
      for (const edit of edits) applyEdit(this.flags.get(name)?.definition.variants.value, edit);
    }
    this.cursor = changedCursor(this.cursor, event.cursor);
    this.event = { ...event, flags: {}, groups: {}, shared: {}, writes: null };
    this.version = { tag: event.tag, cursor: this.cursor };
    this.#addWrites(event);
    return [...Object.keys(event.flags), ...Object.keys(event.groups)];
  }

  /** Records that the program has the state of another node. */
  noteOtherState({ event }: NodeState): void {
    this.#notedUntil = Math.max(this.#notedUntil, event?.time ?? 0);
  }

  /** Records that the program has all writes of this node. */
  noteTaken(): void {
    this.#writes = new Map();
  }

  /** Returns undefined if only the node can tell. */
  writesNewTo(cursor: Cursor): Write[] | undefined {
    return this.#writes && [...this.#writes.values()].filter(({ dot }) => !hasSeen(cursor, dot));
  }

  /** Later events edit this node's groups in place. */
  copyOfFlags(): Map<string, Entry> {
    return new Map([...this.flags].map(([name, entry]) => [name, entry.is_group ? structuredClone(entry) : entry]));
  }

  #addWrites({ writes, behind }: FlagsEvent): void {
    if (!writes) {
      this.#writes = undefined;
      return;
    }
    if (behind?.cursor) this.#writes ??= new Map(); // the node's state has just become comparable with the cursor
    for (const write of writes) {
      if (write.is_stage) this.#writes?.set("stage", write);
      for (const key of write.keys) this.#writes?.set(idOf(key), { ...write, keys: [key] });
    }
  }
}
