// Reads a range of a topic page by page, and merges its partitions by time. Live records are in state/tail.

import { api, ApiError, unwrap } from '../../api/client';
import { readTopic } from '../../api/topics';
import type { Filter } from '../../records/filter';
import type { StoredRecord } from '../../records/payload';
import { CHARACTERS_MAX, countCharacters, keepLast } from '../../records/rows';

/** One partition from an offset, or all partitions between two times. Without a time, the range is open there. */
export interface HistoryRange {
  position?: { partition: number; offset: number };
  from?: number;
  to?: number;
}

interface PartitionReader {
  partition: number;
  next: number;
  end: number;
  /** The records that are read but not yet merged. The oldest is last. */
  buffer: StoredRecord[];
}

const PAGE_ROWS = 500;
/** The limits of the buffers of all partitions together. */
const BUFFER_RECORDS = 3000;
const BUFFER_BYTES = 4 * 1024 * 1024;

export class History {
  /** The merged records, oldest first. */
  rows = $state.raw<StoredRecord[]>([]);
  status = $state<'reading' | 'stopped' | 'complete'>('reading');
  matched = $state(0);
  /** The number of offsets in the range, and how many of them were checked. */
  total = $state(0);
  checked = $state(0);
  error = $state.raw<ApiError>();

  readonly #topic: string;
  readonly #range: HistoryRange;
  readonly #filter: Filter;
  #readers?: PartitionReader[];
  #abort?: AbortController;

  constructor(topic: string, range: HistoryRange, filter: Filter) {
    this.#topic = topic;
    this.#range = range;
    this.#filter = filter;
  }

  /** Reads the next page. After `stop` or an error, it continues at the same position. */
  start(): void {
    this.#abort?.abort();
    this.#abort = new AbortController();
    const { signal } = this.#abort;
    this.status = 'reading';
    this.error = undefined;
    this.#readPage(signal).catch((error: unknown) => {
      if (signal.aborted) return;
      this.error = ApiError.from(error);
      this.stop();
    });
  }

  stop(): void {
    this.#abort?.abort();
    this.status = 'stopped';
  }

  async #readPage(signal: AbortSignal) {
    const readers = this.#readers ?? (await openReaders(this.#topic, this.#range));
    signal.throwIfAborted();
    this.#readers = readers;
    this.total ||= countRemaining(readers);
    const budget = { rows: PAGE_ROWS, characters: CHARACTERS_MAX / 2 };
    while (this.checked < this.total && budget.rows > 0 && budget.characters > 0) {
      await Promise.all(
        readers.filter(needsRead).map((reader) => this.#fill(reader, readers.length, signal)),
      );
      const found = [];
      for (const record of merge(readers)) {
        if (!this.#filter.matches(record)) continue;
        found.push(record);
        budget.characters -= countCharacters(record);
        if (--budget.rows === 0) break;
      }
      if (found.length > 0) this.rows = keepLast([...this.rows, ...found]);
      this.matched += found.length;
      this.checked = this.total - countRemaining(readers);
    }
    this.status = this.checked < this.total ? 'stopped' : 'complete';
  }

  async #fill(reader: PartitionReader, readerCount: number, signal: AbortSignal) {
    const { module } = this.#filter;
    const path = { topic: this.#topic, partition: reader.partition };
    const query = {
      offset: String(reader.next),
      format: 'text' as const,
      max_records: Math.ceil(BUFFER_RECORDS / readerCount),
      max_bytes: Math.ceil(BUFFER_BYTES / readerCount),
      filter: module?.reference,
      filter_config: module?.config,
    };
    const page = await unwrap(
      api.GET('/v1/topics/{topic}/partitions/{partition}/records', { params: { path, query }, signal }),
    ).catch(skipRemoved);
    signal.throwIfAborted();
    reader.buffer = page.records.filter(({ offset }) => offset < reader.end).reverse();
    reader.next = page.next_offset;
  }
}

async function openReaders(topic: string, { position, from, to }: HistoryRange): Promise<PartitionReader[]> {
  const [{ partitions }, starts, ends] = await Promise.all([
    readTopic(topic),
    findOffsets(topic, from),
    findOffsets(topic, to),
  ]);
  return partitions
    .filter(({ partition }) => !position || partition === position.partition)
    .map(({ partition, log_start_offset, last_stable_offset }) => ({
      partition,
      next: Math.max(log_start_offset, position?.offset ?? starts[partition] ?? 0),
      end: Math.min(last_stable_offset, ends[partition] ?? Infinity),
      buffer: [],
    }));
}

async function findOffsets(topic: string, time?: number): Promise<Record<number, number>> {
  if (time === undefined) return {};
  const { offsets } = await unwrap(
    api.GET('/v1/topics/{topic}/offsets', { params: { path: { topic }, query: { time } } }),
  );
  return Object.fromEntries(offsets.map(({ partition, offset }) => [partition, offset]));
}

/**
 * Continues a search at the new start of a partition if retention has removed records meanwhile. Rethrows any
 * other error.
 */
function skipRemoved(error: unknown): { records: StoredRecord[]; next_offset: number } {
  const { problem } = ApiError.from(error);
  if (problem?.code !== 'offset-out-of-range' || problem.log_start_offset === undefined) throw error;
  return { records: [], next_offset: problem.log_start_offset };
}

/** Yields the buffered records oldest first, until a partition must be read again. */
function* merge(readers: PartitionReader[]): Generator<StoredRecord> {
  while (!readers.some(needsRead)) {
    const record = readers.reduce((a, b) => (nextTime(b) < nextTime(a) ? b : a)).buffer.pop();
    if (!record) return;
    yield record;
  }
}

function nextTime({ buffer }: PartitionReader): number {
  return buffer.at(-1)?.timestamp ?? Infinity;
}

function needsRead({ buffer, next, end }: PartitionReader): boolean {
  return buffer.length === 0 && next < end;
}

function countRemaining(readers: PartitionReader[]): number {
  return readers.reduce(
    (sum, { buffer, next, end }) => sum + Math.max(0, end - (buffer.at(-1)?.offset ?? next)),
    0,
  );
}
