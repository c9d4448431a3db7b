// Requests that several pages make.

import type { StoredRecord } from '../records/payload';
import { api, ApiError, unwrap } from './client';
import { readPages } from './lists';
import { readTopic } from './topics';

export function readGroup(group: string) {
  return unwrap(api.GET('/v1/groups/{group}', { params: { path: { group } } }));
}

/** The open transactions, oldest first. */
export async function listTransactions() {
  const pages = await readPages((page) => unwrap(api.GET('/v1/transactions', page)));
  return pages.flatMap((page) => page.transactions).sort((a, b) => a.started_at - b.started_at);
}

/** The result of a request, or `undefined` if the object does not exist. */
export async function ifFound<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof ApiError && error.problem?.status === 404) return undefined;
    throw error;
  }
}

/** The newest records of a topic. Each call of `read` requests only the records that have arrived since the last one. */
export class RecentRecords {
  readonly #topic: string;
  readonly #limit: number;
  #known?: { topicId: string; cursor: string; records: StoredRecord[] };

  constructor(topic: string, limit: number) {
    this.#topic = topic;
    this.#limit = limit;
  }

  /** Returns the newest records, or none while the topic does not exist. */
  async read(): Promise<StoredRecord[]> {
    const topic = await ifFound(readTopic(this.#topic));
    if (!topic) return [];
    const known = this.#known?.topicId === topic.id ? this.#known : undefined;
    // After an error, the next call starts without a cursor.
    this.#known = undefined;
    const from = known?.cursor ?? `tail:${Math.ceil(this.#limit / topic.partitions.length)}`;
    const query = { from, max_records: this.#limit, max_bytes: 8 * 1024 * 1024, format: 'text' as const };
    const page = await unwrap(
      api.GET('/v1/topics/{topic}/records', { params: { path: { topic: topic.name }, query } }),
    );
    const starts = new Map(
      topic.partitions.map((partition) => [partition.partition, partition.log_start_offset]),
    );
    const kept =
      known?.records.filter(({ partition, offset }) => offset >= (starts.get(partition) ?? 0)) ?? [];
    const records = [...kept, ...page.records].slice(-this.#limit);
    const fellBehind = known && page.records.length === this.#limit;
    if (!fellBehind) this.#known = { topicId: topic.id, cursor: page.cursor, records };
    return records;
  }
}
