// What a partitioner does to a topic: the load of each partition and key, today and with the script.

import type { Schemas } from '../../../api/client';
import { groupBy, sum } from '../../../collections';
import type { Payload } from '../../../records/payload';

export interface KeyLoad {
  key: Payload;
  records: number;
  today: number[];
  chosen: number[];
  /** Whether any record of the key would move to another partition. */
  moves: boolean;
}

export interface Placement {
  partitions: { partition: number; today: number; chosen: number }[];
  /** The load of each key, heaviest first. Records without a key share one entry. */
  keys: KeyLoad[];
  records: number;
  /** Whether any key occurs more than once. If none does, the load of a key says nothing. */
  hasRepeatedKeys: boolean;
  /** Whether the topic has more records than the dry run has read. */
  isEstimate: boolean;
}

/**
 * Estimates the load of partitions and keys from a dry run. The run reads as many records from a full
 * partition as from a nearly empty one, which would hide the load, so each record also stands for the unread
 * records of its partition.
 */
export function placementOf(
  { outputs, failed }: Pick<Schemas['ModuleDryRun'], 'outputs' | 'failed'>,
  topic: Pick<Schemas['Topic'], 'partition_count' | 'partitions'>,
  readsNewest: boolean,
): Placement {
  const placed = outputs.flatMap(({ stored, partition = 0 }) =>
    stored ? { ...stored, chosen: partition } : [],
  );
  const read = groupBy([...placed, ...failed], ({ partition }) => partition);
  const weights = new Map(
    topic.partitions.map(({ partition, log_start_offset: start, last_stable_offset: end }) => {
      const offsets = read.get(partition)?.map(({ offset = 0 }) => offset) ?? [];
      const covered = readsNewest ? end - Math.min(...offsets) : Math.max(...offsets) + 1 - start;
      return [partition, Math.max(1, (end - start) / covered)];
    }),
  );
  function load(records: typeof placed = []): number {
    return sum(records, ({ partition }) => weights.get(partition) ?? 1);
  }

  const today = groupBy(placed, ({ partition }) => partition);
  const chosen = groupBy(placed, ({ chosen }) => chosen);
  const byKey = groupBy(placed, ({ key, key_base64 }) => JSON.stringify([key, key_base64]));
  const keys = [...byKey.values()].map((records) => {
    const { key = null, key_base64: base64 } = records[0] ?? {};
    return {
      key: base64 === undefined ? key : { base64 },
      records: load(records),
      today: distinct(records.map(({ partition }) => partition)),
      chosen: distinct(records.map(({ chosen }) => chosen)),
      moves: records.some(({ partition, chosen }) => partition !== chosen),
    };
  });
  return {
    partitions: Array.from({ length: topic.partition_count }, (_, partition) => ({
      partition,
      today: load(today.get(partition)),
      chosen: load(chosen.get(partition)),
    })),
    keys: keys.sort((a, b) => b.records - a.records),
    records: load(placed),
    hasRepeatedKeys: byKey.size < placed.length,
    isEstimate: [...weights.values()].some((weight) => weight > 1),
  };
}

/** Counts the keys that would move, and all keys. */
export function countKeys({ keys }: Placement): { moved: number; all: number } {
  const named = keys.filter(({ key }) => key !== null);
  return { moved: named.filter(({ moves }) => moves).length, all: named.length };
}

function distinct(numbers: number[]): number[] {
  return [...new Set(numbers)].sort((a, b) => a - b);
}
