// Reads of topics that several pages need, and sums over partitions.

import { api, unwrap, type Schemas } from './client';

export type Topic = Schemas['Topic'];

export function readTopic(topic: string): Promise<Topic> {
  return unwrap(api.GET('/v1/topics/{topic}', { params: { path: { topic } } }));
}

export function readRecord(topic: string, position: { partition: number; offset: number }) {
  return unwrap(
    api.GET('/v1/topics/{topic}/partitions/{partition}/records/{offset}', {
      params: { path: { topic, ...position }, query: { format: 'text' } },
    }),
  );
}

/** The readers of one topic, or of all. */
export async function listReaders(topic?: string) {
  return (await unwrap(api.GET('/v1/readers', { params: { query: { topic } } }))).readers;
}

/** Stored offsets. Compacted records and transaction markers also count. */
export function countOffsets(partitions: Schemas['Partition'][]): number {
  return partitions.reduce(
    (sum, partition) => sum + partition.high_watermark - partition.log_start_offset,
    0,
  );
}

export function countBytes(partitions: Schemas['Partition'][]): number {
  return partitions.reduce((sum, partition) => sum + partition.size_bytes, 0);
}

/** Why a partition accepts no records; `undefined` if it does. */
export function whyUnavailable({ unavailable, leader }: Schemas['Partition']): string | undefined {
  return (
    unavailable ??
    (leader === null ? 'It has no leader: no node with all its records is running.' : undefined)
  );
}
