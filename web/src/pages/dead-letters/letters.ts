// What the headers of dead letters say, and which dead letters have the same error.

import { listProcessors, listQueuesOrNone } from '../../api/lists';
import { summarizeTopics, SUMMARY_TOPICS_MAX } from '../../api/topics';
import { groupBy } from '../../collections';
import { headersOf, textOf, valueOf, type StoredRecord } from '../../records/payload';
import { DEAD_LETTER_TOPIC } from '../queues/queue';

const STATE_TOPIC = /^__processor\..+\.state$/;

export interface DeadLetter {
  record: StoredRecord;
  error: string;
  /** The position of the original record. Absent if its topic never stored it. */
  origin?: { topic: string; partition: number; offset: number };
  /** Whether it holds a row or a timer of a processor, which a redrive does not send to any source. */
  isFromState: boolean;
  module?: string;
  group?: string;
  attempts?: string;
  /** How often the record was redriven before it failed again. */
  redriveCount: number;
  /** Whether a redrive has already moved past this dead letter. */
  handled: boolean;
}

/** For each partition, the offset at which the next redrive continues. */
export type RedriveProgress = Map<number, number>;

export function readLetter(record: StoredRecord, progress: RedriveProgress): DeadLetter {
  // The broker adds its headers after those of the record, so the last one with a name counts.
  const headers = new Map(headersOf(record).map(([name, value]) => [name, textOf(value)]));
  const topic = headers.get('original_topic');
  return {
    record,
    error: headers.get('error') || 'No error is named',
    origin:
      topic && headers.has('original_offset')
        ? {
            topic,
            partition: Number(headers.get('original_partition')),
            offset: Number(headers.get('original_offset')),
          }
        : undefined,
    isFromState: STATE_TOPIC.test(topic ?? ''),
    module: headers.get('module'),
    group: headers.get('group'),
    attempts: headers.get('attempts'),
    redriveCount: Number(headers.get('redrive_count')) || 0,
    handled: record.offset < (progress.get(record.partition) ?? 0),
  };
}

/**
 * Whether a dead letter reports a row that `aggregator` could not compute. The processor keeps the row's
 * accumulator, and writes the row when the aggregator works again. Without an accumulator, it keeps nothing.
 */
export function isUnwrittenRow(
  { isFromState, module, record }: DeadLetter,
  aggregator?: string | null,
): boolean {
  if (!isFromState || !module || !aggregator || !valueOf(record)) return false;
  // A rollback may change the version or the digest after the name.
  return module.split('@')[0] === aggregator.split('@')[0];
}

/** Groups dead letters whose errors differ only in numbers, most frequent first. */
export function groupByError(letters: DeadLetter[]): [pattern: string, letters: DeadLetter[]][] {
  return [...groupBy(letters, ({ error }) => error.replace(/\d+(\.\d+)?/g, '#'))].sort(
    ([, a], [, b]) => b.length - a.length,
  );
}

/**
 * Lists the topics with the suffix `.dead-letter`, and those that processors and queues name for their dead
 * letters.
 */
export async function listDeadLetterTopics(): Promise<string[]> {
  const suffix = '.dead-letter';
  const [{ topics }, processors, queues] = await Promise.all([
    summarizeTopics({ search: suffix, internal: true, limit: SUMMARY_TOPICS_MAX }),
    listProcessors(),
    listQueuesOrNone(),
  ]);
  const named = new Set([
    ...processors.map(({ document }) => document.on_error?.topic),
    ...queues.map(({ config }) => config[DEAD_LETTER_TOPIC]),
  ]);
  const names = topics.map(({ name }) => name).filter((name) => name.endsWith(suffix));
  for (const name of named) {
    if (typeof name !== 'string' || !name || name.endsWith(suffix)) continue;
    // The topic may be missing, or hidden from the user.
    const [first] = (await summarizeTopics({ prefix: name, limit: 1 })).topics;
    if (first?.name === name) names.push(name);
  }
  return names.sort();
}
