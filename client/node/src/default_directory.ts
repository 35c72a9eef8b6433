// The directory of the cache file, unless the program names one. Python's clients use it too.
import { constants } from "node:fs";
import * as fs from "node:fs/promises";
import { homedir } from "node:os";
import { delimiter, isAbsolute, join } from "node:path";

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

/** A link is refused too, because pruning would remove the files of whichever directory it leads to. */
export async function requireOwnDirectory(path: string): Promise<void> {
  const status = await fs.lstat(path);
  if (!status.isDirectory()) throw new Error(`${path} is not a directory`);
  if (!process.geteuid) return; // Windows
  if (status.uid !== process.geteuid() || status.mode & (constants.S_IWGRP | constants.S_IWOTH)) {
    throw new Error(`another user may write to ${path}`);
  }
}

/** Removes the cache files that no process has kept current for long, and the oldest beyond a limit. */
export async function prune(directory: string): Promise<void> {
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
