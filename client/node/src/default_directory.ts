// The directory of the cache file, unless the program names one. Python's clients use it too.
import { constants, type Stats } from "node:fs";
import * as fs from "node:fs/promises";
import { homedir } from "node:os";
import { delimiter, dirname, isAbsolute, join } from "node:path";

export const WITHOUT_DEFAULT_FILE =
  "After a restart during an outage, a killed flag may be on." +
  " Set XDG_CACHE_HOME to a writable directory that survives restarts, or set ONEVALUE_CACHE_DIR=no";

const NAME = "onevalue";
const OWN_FILE = /^flags-.*\.(jsonl|tmp)$/;
const FILES_MAX = 100;
const UNUSED_FOR_MAX_MS = 30 * 86_400_000;

/** Returns an empty string if the user has no home, as in a container with an arbitrary user id. */
export function home(): string {
  try {
    const path = homedir();
    return isAbsolute(path) ? path : "";
  } catch {
    return "";
  }
}

/** Returns an empty string if there is no place for the directory. systemd sets CACHE_DIRECTORY. */
export function defaultDirectory(environment: NodeJS.ProcessEnv): string {
  const candidates = [environment.CACHE_DIRECTORY?.split(delimiter)[0], environment.XDG_CACHE_HOME];
  const base = candidates.find((path) => path && isAbsolute(path));
  if (base) return join(base, NAME);
  return home() && join(home(), ".cache", NAME);
}

/** Keeps the plain file name free for the directory's owner, who cannot read the private file of another user. */
export async function userSuffix(directory: string): Promise<string> {
  const uid = process.geteuid?.(); // undefined on Windows
  if (uid === undefined) return "";
  return (await futureOwner(directory, uid)) === uid ? "" : `-${uid}`;
}

async function futureOwner(directory: string, uid: number): Promise<number> {
  const status = await statusOf(directory);
  if (status) return status.uid;
  return uid === 0 ? futureOwner(dirname(directory), uid) : uid;
}

/**
 * Creates a directory and its parents as root, so that whoever can write to a parent can use them too. Returns the
 * outermost new directory, as `fs.mkdir` does.
 */
export async function makeDirectoryLikeParent(directory: string): Promise<string | undefined> {
  if (await statusOf(directory)) return undefined;
  const outermost = await makeDirectoryLikeParent(dirname(directory));
  const parent = await fs.stat(dirname(directory));
  // With a random name, neither a crash nor a swapped link can give a directory the wrong owner.
  const temporary = await fs.mkdtemp(`${directory}.`);
  try {
    await admitUsersOf(parent, temporary);
    await fs.rename(temporary, directory);
  } catch (error) {
    await fs.rmdir(temporary);
    if (!(await statusOf(directory))) throw error; // or else another process was faster
  }
  return outermost ?? directory;
}

async function admitUsersOf({ uid, gid, mode }: Stats, directory: string): Promise<void> {
  const handle = await fs.open(directory, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    if (mode & (constants.S_IWGRP | constants.S_IWOTH)) await handle.chmod(mode & 0o7777);
    if (uid || mode & constants.S_IWGRP) await handle.chown(uid, gid);
  } finally {
    await handle.close();
  }
}

function statusOf(path: string): Promise<Stats | undefined> {
  return fs.stat(path).catch(() => undefined);
}

/** Removes the cache files that no process has kept current for long, and the oldest beyond a limit. */
export async function prune(directory: string): Promise<void> {
  if ((await fs.lstat(directory)).isSymbolicLink()) return; // it may lead to another program's files
  const files = [];
  for (const name of await fs.readdir(directory)) {
    if (!OWN_FILE.test(name)) continue;
    const path = join(directory, name);
    const status = await fs.lstat(path).catch(() => undefined); // another process may be pruning too
    if (status?.isFile()) files.push({ path, ageMs: Date.now() - status.mtimeMs });
  }
  files.sort((one, other) => one.ageMs - other.ageMs);
  for (const [index, { path, ageMs }] of files.entries()) {
    if (index >= FILES_MAX || ageMs > UNUSED_FOR_MAX_MS) await fs.unlink(path).catch(() => undefined);
  }
}
