// What a node says about itself, and which of two nodes a reader prefers.
export const FITNESS_HEADER = "onevalue-fitness";

/** A missing field is unknown. */
export interface Fitness {
  can_write?: boolean;
  has_majority?: boolean | null;
  has_document?: boolean;
  cluster_name?: string;
  founded?: number;
}

export function parseFitness(text: unknown): Fitness {
  try {
    return { ...(JSON.parse(String(text)) as Fitness) };
  } catch {
    return {};
  }
}

export function isBlank(fitness: Fitness): boolean {
  return fitness.has_document === false && (fitness.has_majority === false || !fitness.can_write);
}

function isReplaceableBy(ours: Fitness, other: Fitness): boolean {
  if (!other.has_document) return false;
  if (ours.cluster_name && other.cluster_name) return ours.cluster_name === other.cluster_name;
  return !ours.has_document || ours.founded === other.founded;
}

/** The rule of onevalue/common/protocol/fitness.py. A test compares the two. */
export function shouldYieldReadsTo(ours: Fitness, other: Fitness): boolean {
  const isOutnumbered = ours.has_majority === false && other.has_majority === true;
  return (isOutnumbered || isBlank(ours)) && isReplaceableBy(ours, other);
}
