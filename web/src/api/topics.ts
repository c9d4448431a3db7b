// Reads of topics that several pages need, and sums over partitions.

import { api, unwrap, type Schemas } from './client';
import { listQueuesOrNone, type Queue } from './lists';
import type { operations } from '../../generated/schema';

export type Topic = Schemas['Topic'];
export type Reader = Omit<Schemas['Reader'], 'kind'> & {
  kind: Schemas['ReaderKind'] | 'queue';
};

export function readTopic(topic: string): Promise<Topic> {
  return unwrap(api.GET('/v1/topics/{topic}', { params: { path: { topic } } }));
}

/** The maximum number of topics in one summary. */
export const SUMMARY_TOPICS_MAX = 1000;

/**
 * Reads the totals of the matching topics, and the first of those topics. A page that polls uses this instead
 * of the whole list.
 */
export function summarizeTopics(
  query: operations['describe_all_topics']['parameters']['query'],
): Promise<Schemas['TopicSummary']> {
  return unwrap(api.GET('/v1/topic-summary', { params: { query } }));
}

export function readRecord(topic: string, position: { partition: number; offset: number }) {
  return unwrap(
    api.GET('/v1/topics/{topic}/partitions/{partition}/records/{offset}', {
      params: { path: { topic, ...position }, query: { format: 'text' } },
    }),
  );
}

/** The readers of one topic, or of all. The broker lists queues separately. */
export async function listReaders(topic?: string): Promise<Reader[]> {
  const [{ readers }, queues] = await Promise.all([
    unwrap(api.GET('/v1/readers', { params: { query: { topic } } })),
    listQueuesOrNone(),
  ]);
  return [...queues.flatMap(readersOf).filter((reader) => !topic || reader.topic === topic), ...readers];
}

/**
 * Returns one reader for each topic of a queue. The list of queues has only the total lag over all its
 * topics.
 */
function readersOf({ name, topics, lag: lagOfAll }: Queue): Reader[] {
  const lag = topics.length === 1 ? lagOfAll : null;
  const absent = { members: null, since: null, filter: null, node: null };
  return topics.map((topic) => ({ kind: 'queue', topic, name, lag, ...absent }));
}

/** Counts the stored offsets, including those of compacted records and transaction markers. */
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
