// The file from which a program starts while no node responds.
//
// There is one for each selector and set of URLs, which any number of processes may share. In the default directory,
// there is also one for each user. It has a line of header and a line of flags, and is replaced atomically.
// Its modification time says when a process last knew it to be current.
import { createHash, randomUUID } from "node:crypto";
import { constants, type Stats } from "node:fs";
import * as fs from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { makeDirectoryLikeParent, prune, userSuffix, WITHOUT_DEFAULT_FILE } from "./default_directory";
import { reasonOf, Trouble, warn } from "./log";
import type { Settings } from "./options";
import { generationOf } from "./protocol";
import type { Saved } from "./store";

const FORMAT = 1;
const FILE_SIZE_MAX = 64 * 1024 * 1024;
const HEADER_SIZE_MAX = 256;
const ABANDONED_AFTER_MS = 3_600_000; // the age at which the temporary file of a killed process is removed
const REFRESH_INTERVAL_MS = 60_000; // how often a connected process marks the file as current
const SAVED_BYTES_PER_MS = 4096; // frequent changes are saved together, so that they cost at most this much
const WITHOUT_NAMED_FILE = "A process that starts while no node responds will use older flags, or its defaults";

interface Header {
  format: number;
  checksum: string;
  generation: number;
  time: number;
}

export interface Loaded {
  saved: Saved;
  ageMs: number;
}

/** No method throws, because a program must run without its cache too. */
export class CacheFile {
  /** Why `load` has ignored a file of the default directory, which matters only in an outage. */
  whyIgnored = "";
  readonly #stem: string;
  /** Where releases up to 0.15 have saved the file. */
  readonly #earlierStem: string;
  readonly #isDefault: boolean;
  readonly #content: () => Saved | undefined;
  readonly #trouble = new Trouble();
  /** That of the file which this process last read or wrote. */
  #checksum = "";
  #currentAtMs = 0;
  #savedAtMs = -Infinity;
  #pauseMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #isQueued = false;
  #hasPruned = false;
  /** Known after `load`, because finding it needs the disk. */
  #userSuffix = "";
  #saving: Promise<unknown> = Promise.resolve();

  constructor({ cacheDir, isDefaultCache, urls, select, token }: Settings, content: () => Saved | undefined) {
    const stemOf = (...more: string[]) =>
      join(cacheDir, `flags-${hashOf(JSON.stringify([select, [...urls].sort(), ...more]))}`);
    this.#stem = isDefaultCache ? stemOf("") : stemOf();
    this.#earlierStem = isDefaultCache ? stemOf(token) : this.#stem;
    this.#isDefault = isDefaultCache;
    this.#content = content;
  }

  get path(): string {
    return `${this.#stem}${this.#userSuffix}.jsonl`;
  }

  /** Saves wait for this, since a node may respond sooner than the disk. */
  load(): Promise<Loaded | undefined> {
    const loading = this.#load();
    this.#saving = Promise.all([this.#saving, loading]);
    return loading;
  }

  async #load(): Promise<Loaded | undefined> {
    try {
      if (this.#isDefault) this.#userSuffix = await userSuffix(dirname(this.path));
      await this.#removeAbandoned().catch(() => undefined); // the directory is new, or another process was faster
      const { header, body, modifiedMs } = await read(await this.#pathToLoad(), FILE_SIZE_MAX);
      this.#checksum = header.checksum; // also of a damaged file, so that any flags replace it
      if (header.checksum !== hashOf(body)) throw new Error("it was edited or damaged: its checksum does not match");
      this.#currentAtMs ||= modifiedMs;
      return { saved: JSON.parse(body) as Saved, ageMs: Math.max(0, Date.now() - modifiedMs) };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      const message = `ignoring the cache file ${this.path}: ${reasonOf(error)}`;
      if (this.#isDefault) this.whyIgnored = message;
      else warn(message);
      return undefined;
    }
  }

  async #pathToLoad(): Promise<string> {
    const status = await fs.lstat(this.path).catch(() => undefined);
    return status ? this.path : `${this.#earlierStem}${this.#userSuffix}.jsonl`;
  }

  /** Records that the flags are up to date. The file says so within a minute. */
  markCurrent(): void {
    this.#currentAtMs = Date.now();
    if (performance.now() - this.#savedAtMs > REFRESH_INTERVAL_MS) this.saveSoon();
  }

  saveSoon(): void {
    const waitMs = Math.max(0, this.#savedAtMs + this.#pauseMs - performance.now());
    this.#timer ??= setTimeout(() => void this.flush(), waitMs).unref();
  }

  /** Begins a postponed save at once, and waits until the file is written. */
  async flush(): Promise<void> {
    if (this.#timer && !this.#isQueued) {
      this.#isQueued = true;
      this.#saving = this.#saving.then(() => this.#save());
    }
    clearTimeout(this.#timer);
    this.#timer = undefined;
    await this.#saving;
  }

  async #save(): Promise<void> {
    this.#isQueued = false;
    const saved = this.#content();
    if (!saved) return;
    const body = JSON.stringify(saved);
    const header = { format: FORMAT, checksum: hashOf(body), generation: generationOf(saved.tag), time: saved.time };
    this.#savedAtMs = performance.now();
    this.#pauseMs = body.length / SAVED_BYTES_PER_MS;
    try {
      await makeDirectory(resolve(dirname(this.path)), this.#isDefault);
      if (await this.#hasNewerThan(header)) return;
      await this.#replace(`${JSON.stringify(header)}\n${body}`);
      this.#checksum = header.checksum;
      this.#trouble.report("");
      await this.#pruneOnce();
    } catch (error) {
      const reason = (error as NodeJS.ErrnoException).code ?? reasonOf(error);
      const effect = this.#isDefault ? WITHOUT_DEFAULT_FILE : WITHOUT_NAMED_FILE;
      this.#trouble.report(`cannot write the cache file ${this.path}: ${reason}. ${effect}`);
    }
  }

  async #pruneOnce(): Promise<void> {
    if (!this.#isDefault || this.#hasPruned) return;
    this.#hasPruned = true;
    await prune(dirname(this.path)).catch(() => undefined); // a writable directory may be unreadable
  }

  /** Returns whether another running process has saved a later write, as when this one's node is partitioned. */
  async #hasNewerThan(ours: Header): Promise<boolean> {
    const found = await read(this.path, HEADER_SIZE_MAX).catch(() => undefined);
    if (!found || found.header.checksum === this.#checksum) return false;
    if (found.modifiedMs > this.#currentAtMs + REFRESH_INTERVAL_MS) return true; // this process keeps lost writes
    if (Date.now() - found.modifiedMs > 2 * REFRESH_INTERVAL_MS) return false; // no process keeps that file current
    const isRepetition = ours.checksum === this.#checksum;
    return found.header.time > ours.time && (isRepetition || found.header.generation > ours.generation);
  }

  async #replace(text: string): Promise<void> {
    const owner = (await fs.lstat(this.path).catch(() => undefined))?.uid;
    if (owner && process.geteuid?.() === 0) {
      throw new Error(`it belongs to user ${owner}. Run as that user, or use another directory`);
    }
    const temporary = `${this.path}.${randomUUID()}.tmp`;
    try {
      await createSynced(temporary, text, new Date(this.#currentAtMs));
      await fs.rename(temporary, this.path);
    } catch (error) {
      await fs.rm(temporary, { force: true });
      throw error;
    }
    await syncName(this.path);
  }

  async #removeAbandoned(): Promise<void> {
    const directory = dirname(this.path);
    for (const name of await fs.readdir(directory)) {
      if (!name.startsWith(basename(this.path)) || !name.endsWith(".tmp")) continue;
      const path = join(directory, name);
      if (Date.now() - (await fs.stat(path)).ctimeMs > ABANDONED_AFTER_MS) await fs.unlink(path);
    }
  }
}

async function read(path: string, sizeMax: number): Promise<{ header: Header; body: string; modifiedMs: number }> {
  const file = await fs.open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const status = await file.stat();
    requirePrivate(status);
    const { buffer } = await file.read({ buffer: Buffer.alloc(Math.min(status.size, sizeMax)) });
    const [first = "", body = ""] = buffer.toString().split("\n");
    return { header: headerIn(first), body, modifiedMs: status.mtimeMs };
  } finally {
    await file.close();
  }
}

async function createSynced(path: string, text: string, modified: Date): Promise<void> {
  const file = await fs.open(path, "wx", 0o600);
  try {
    requireTrustedVolume(await file.stat());
    await file.writeFile(text);
    await file.utimes(new Date(), modified);
    await file.sync();
  } finally {
    await file.close();
  }
}

async function makeDirectory(absolute: string, isDefault: boolean): Promise<void> {
  const outermost =
    isDefault && process.geteuid?.() === 0
      ? await makeDirectoryLikeParent(absolute)
      : await fs.mkdir(absolute, { recursive: true, mode: 0o700 });
  if (outermost === undefined) return;
  for (let path = absolute; path.startsWith(outermost); path = dirname(path)) await syncName(path);
}

/** Makes a new or renamed entry of a directory survive a power failure. */
async function syncName(path: string): Promise<void> {
  try {
    const directory = await fs.open(dirname(path));
    await directory.sync().finally(() => directory.close());
  } catch {
    // Not every system can sync a directory.
  }
}

function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

function headerIn(line: string): Header {
  let header: Header | null;
  try {
    header = JSON.parse(line) as Header | null;
  } catch {
    throw new Error("it is damaged: it is not valid JSON");
  }
  if (header?.format !== FORMAT) throw new Error("it is damaged, or another release of OneValue wrote it");
  return header;
}

function requirePrivate(status: Stats): void {
  if (!status.isFile()) throw new Error("it is not a regular file");
  if (!isPrivate(status))
    throw new Error("another user could have changed it. Use a directory of this program's own");
}

/** Some shares give every file one mode and owner. No process would ever read a file that was saved there. */
function requireTrustedVolume(created: Stats): void {
  if (isPrivate(created)) return;
  const shown = `mode ${(created.mode & 0o777).toString(8)} and owner ${created.uid}`;
  throw new Error(
    `its volume shows a private file with ${shown}, so other users could change the flags.` +
      ` Mount the volume with uid=${process.geteuid?.()},file_mode=0600, or use a local directory`,
  );
}

function isPrivate({ uid, mode }: Stats): boolean {
  if (!process.geteuid) return true; // Windows
  return [0, process.geteuid()].includes(uid) && !(mode & constants.S_IWOTH);
}
