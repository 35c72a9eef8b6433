// Which URLs lead to the program's own cluster (docs/internals/streams.md#cluster-names).
import { Trouble } from "./log";

/** How long a URL counts towards a new name. Otherwise two wrong URLs, months apart, would look like a renaming. */
const REMEMBERED_MS = 60_000;

/** The rule of onevalue/client/node_choice/cluster_names.py. A test compares the two. */
export class ClusterNames {
  /** If the cache file has not set it, the first named node does. */
  own = "";
  /** Whether the program has flags from its only URL, which then cannot change the name. */
  isKept = false;
  readonly #sightings = new Map<string, { name: string; seenMs: number }>();
  readonly #troubles: Map<string, Trouble>; // one for each distinct URL

  constructor(urls: string[]) {
    this.#troubles = new Map(urls.map((url) => [url, new Trouble()]));
  }

  /** Records the cluster whose flags the program uses, or "" if it has no name. */
  keep(name: string): void {
    if (this.#troubles.size > 1) return;
    this.own = name;
    this.isKept = true;
  }

  /** Records the name in a node's response, or "" if it has none. Adopts a name that most URLs have. */
  note(url: string, name: string, nowMs = performance.now()): void {
    this.#sightings.set(url, { name, seenMs: nowMs });
    if (!name) return;
    const recent = [...this.#sightings.values()].filter(({ seenMs }) => nowMs - seenMs < REMEMBERED_MS);
    const agreeing = recent.filter((sighting) => sighting.name === name);
    const hasMajority = 2 * agreeing.length > this.#troubles.size;
    if (!this.own || (hasMajority && !this.isKept)) this.own = name;
  }

  /** Whether the last response from this URL named another cluster. An unnamed node matches. */
  isForeign(url: string): boolean {
    const name = this.#sightings.get(url)?.name;
    return Boolean(name) && name !== this.own;
  }

  /** Throws if the program must skip this URL. Logs each URL that has become foreign since the last call. */
  requireOwn(url: string): void {
    for (const [each, trouble] of this.#troubles) {
      trouble.report(this.isForeign(each) ? `skipping ${each}: ${this.#reason(each)}` : "");
    }
    if (this.isForeign(url)) throw new Error(this.#reason(url));
  }

  #reason(url: string): string {
    const name = this.#sightings.get(url)?.name;
    const reason = `it belongs to the cluster ${JSON.stringify(name)}, not to ${JSON.stringify(this.own)}`;
    return this.isKept ? `${reason}. If that is intended, restart this program` : reason;
  }
}
