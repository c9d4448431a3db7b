// The windows of a processor by key. They come from three places: the state has the open and the recently closed
// windows, the sink has the older ones, and the topic for late records has the records that no window accepted.

import type { Schemas } from '../../../api/client';
import { groupBy, sum } from '../../../collections';
import { isNumber, readFields, textAt, unquote } from '../../../records/json';
import { headersOf, NULL_KEY, type StoredRecord } from '../../../records/payload';
import type { StateEntry } from '../requests';
import type { Timing } from './time';

/** The value of one key in one window. Without windows, `start` and `end` are 0. */
export interface WindowValue {
  key: string;
  start: number;
  end: number;
  /** The value as JSON text; absent in a tombstone. */
  value?: string;
  /** The number that the chart draws: the value, or its first numeric field. It has no other use. */
  level?: number;
  open: boolean;
  /** The row in the sink, if the window does not come from the state. */
  row?: StoredRecord;
}

export interface LateRecord {
  key: string;
  time: number;
  record: StoredRecord;
}

export interface KeyRow<Late = Pick<LateRecord, 'key' | 'time'>> {
  key: string;
  /** The key's windows, oldest first. */
  windows: WindowValue[];
  late: Late[];
}

export function fromState({
  key,
  window_start,
  window_end,
  value_text: value = 'null',
  open,
}: StateEntry): WindowValue {
  return { key, start: window_start ?? 0, end: window_end ?? 0, value, level: levelOf(value), open };
}

/**
 * Parses a sink record as a window; `undefined` if it is not the row of a window. A row written by SQL has
 * its window only in the key.
 */
export function fromSink(row: StoredRecord, isSql = false): WindowValue | undefined {
  const envelope = isSql ? row.key : (row.value_text ?? row.key);
  const fields = new Map(readFields(envelope ?? '').map(({ name, text }) => [name, text]));
  const start = Number(fields.get('window_start'));
  const end = Number(fields.get('window_end'));
  const value = isSql ? row.value_text : fields.get('value');
  if (!Number.isSafeInteger(start) || !Number.isSafeInteger(end)) return undefined;
  return {
    key: groupKeyOf(fields.get('key') ?? ''),
    start,
    end,
    value,
    level: levelOf(value ?? ''),
    open: false,
    row,
  };
}

/** Parses the row of an aggregate without windows. */
export function fromRunningRow(row: StoredRecord): WindowValue {
  const value = textAt(row.value_text ?? '', '/value');
  return { key: row.key ?? '', start: 0, end: 0, value, level: levelOf(value ?? ''), open: true, row };
}

/** Finds the group and the time of a late record as its processor did. */
export function fromLate(record: StoredRecord, document: Partial<Schemas['ProcessorDocument']>): LateRecord {
  const origin = headersOf(record).findLast(([name]) => name === 'original_topic')?.[1];
  const { group_by, timestamp } = { ...document, ...document.sources?.find(({ topic }) => topic === origin) };
  const value = record.value_text ?? '';
  const field =
    typeof timestamp === 'object' && (timestamp.unit ?? 'ms') === 'ms' && textAt(value, timestamp.json);
  // Only the broker reads dates and other units. It stores a late record with the time that it has read.
  const time = field && isNumber(field) ? Number(field) : record.timestamp;
  if (typeof group_by !== 'object') return { key: record.key ?? NULL_KEY, time, record };
  const json = group_by.json as string | string[];
  const source = group_by.of === 'key' ? (record.key ?? '') : value;
  const key =
    typeof json === 'string'
      ? groupKeyOf(textAt(source, json) ?? 'null')
      : `[${json.map((pointer) => textAt(source, pointer) ?? 'null').join(',')}]`;
  return { key, time, record };
}

/**
 * The windows of the sink that still count, each marked as open or closed. `isPartial` says that `state` has
 * only some of the state's windows.
 */
export function currentInSink(
  written: WindowValue[],
  state: WindowValue[],
  { timing, streamTime, isPartial }: { timing?: Timing; streamTime: number; isPartial: boolean },
): WindowValue[] {
  const closeTime = streamTime - (timing?.closeAfter ?? 0);
  // A window that should be open but is not in the complete state is from before a reset.
  if (!isPartial) return written.filter(({ end }) => end <= closeTime);
  // Windows close in the order of their ends, so the oldest open window shows how far real time has come.
  const openEnds = timing?.waitsRealTime ? state.filter(({ open }) => open).map(({ end }) => end) : [];
  const oldestOpenEnd = Math.min(...openEnds);
  return written.map((window) => ({
    ...window,
    open: window.end > closeTime || window.end >= oldestOpenEnd,
  }));
}

/**
 * Groups windows and late records by key, largest total first. Of several values for one window, the last one
 * counts.
 */
export function rowsOf<Late extends { key: string }>(values: WindowValue[], late: Late[]): KeyRow<Late>[] {
  const newest = new Map(values.map((window) => [`${window.start} ${window.end} ${window.key}`, window]));
  const windows = groupBy(
    [...newest.values()].filter(({ value }) => value !== undefined),
    ({ key }) => key,
  );
  const lateByKey = groupBy(late, ({ key }) => key);
  return [...new Set([...windows.keys(), ...lateByKey.keys()])]
    .map((key) => {
      const own = withoutMerged(windows.get(key) ?? []);
      return {
        key,
        windows: own,
        late: lateByKey.get(key) ?? [],
        total: sum(own, ({ level }) => level ?? 0),
      };
    })
    .sort((a, b) => b.total - a.total || a.key.localeCompare(b.key));
}

/**
 * The window to select initially: the largest of the last four. Windows in the state are preferred, because
 * only they can be explained.
 */
export function chooseWindow(windows: WindowValue[]): WindowValue | undefined {
  const inState = windows.filter(isInState);
  const recent = (inState.length > 0 ? inState : windows).slice(-4);
  return recent.toSorted((a, b) => (b.level ?? 0) - (a.level ?? 0))[0];
}

export function isInState({ row }: WindowValue): boolean {
  return row === undefined;
}

/** The field that stands for a value in the picture, if the value is an object. */
export function levelField(value: string) {
  return readFields(value).find(({ text }) => isNumber(text));
}

/** Sorts windows by time, and removes sessions that have become part of a longer one. */
function withoutMerged(windows: WindowValue[]): WindowValue[] {
  const kept: WindowValue[] = [];
  for (const window of windows.toSorted((a, b) => a.start - b.start || b.end - a.end)) {
    if (window.end > (kept.at(-1)?.end ?? -Infinity)) kept.push(window);
  }
  return kept;
}

function groupKeyOf(json: string): string {
  return json === 'null' ? NULL_KEY : unquote(json);
}

function levelOf(value: string): number | undefined {
  const level = Number(isNumber(value) ? value : levelField(value)?.text);
  return Number.isFinite(level) ? level : undefined;
}
