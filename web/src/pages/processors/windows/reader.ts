// Polls the windows of a processor, and parses each record of its topics only once.

import type { Schemas } from '../../../api/client';
import { RecentRecords } from '../../../api/reads';
import type { StoredRecord } from '../../../records/payload';
import { readState, STATE_ENTRIES_MAX } from '../requests';
import { fromLate, fromSink, fromState } from './rows';

const SINK_ROWS_MAX = 6000;
const LATE_RECORDS_MAX = 3000;

export function windowReader(name: string, document: Schemas['ProcessorDocument']) {
  const readSink =
    document.window &&
    parsingReader(document.sink.topic, SINK_ROWS_MAX, (row) =>
      fromSink(row, Boolean(document.aggregate?.sql)),
    );
  const readLate =
    document.late &&
    parsingReader(document.late.topic, LATE_RECORDS_MAX, (record) => fromLate(record, document));
  return async (prefix?: string) => {
    const [written = [], late = []] = await Promise.all([readSink?.(), readLate?.()]);
    // The state is read last, so it has every window that is new in the sink.
    const { entries } = await readState(name, { prefix, order: 'largest', limit: STATE_ENTRIES_MAX });
    return { written: written.filter((window) => window !== undefined), late, state: entries.map(fromState) };
  };
}

function parsingReader<T>(
  topic: string,
  limit: number,
  parse: (record: StoredRecord) => T,
): () => Promise<T[]> {
  const recent = new RecentRecords(topic, limit);
  const parsed = new WeakMap<StoredRecord, T>();
  return async () =>
    (await recent.read()).map((record) => {
      const value = parsed.get(record) ?? parse(record);
      parsed.set(record, value);
      return value;
    });
}
