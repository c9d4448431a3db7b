// What the newest records of a topic say about it: the fields of its values, and the time that they cover.

import { keyOf, type StoredRecord } from '../../../records/payload';
import { isNumber, pointerTo, readFields, textAt, unquote } from '../../../records/json';

export interface Field {
  path: string[];
  pointer: string;
  /** The start of one of the field's values. */
  example: string;
  isScalar: boolean;
  /** The unit of the field, if its value looks like a timestamp. */
  timeUnit?: 's' | 'ms';
}

const DEPTH_MAX = 4;
const FIELDS_MAX = 200;
const EXAMPLE_CHARACTERS = 24;
const WINDOWS_MAX = 14;
const CATEGORIES_MAX = 20;

export const WINDOW_SIZES_MS = [1, 10, 60, 300, 900, 3600, 21_600, 86_400, 604_800].map(
  (seconds) => 1000 * seconds,
);

export function fieldsOf(records: StoredRecord[]): Field[] {
  const fields = new Map<string, Field>();
  function visit(object: string, parent: string[]) {
    if (!object.trimStart().startsWith('{') || parent.length === DEPTH_MAX) return;
    for (const { name, text } of readFields(object)) {
      const path = [...parent, name];
      const pointer = path.map(pointerTo).join('');
      if (fields.size < FIELDS_MAX && (fields.get(pointer)?.example ?? 'null') === 'null') {
        const example = text.length > EXAMPLE_CHARACTERS ? `${text.slice(0, EXAMPLE_CHARACTERS)}…` : text;
        fields.set(pointer, {
          path,
          pointer,
          example,
          isScalar: !/^[[{]/.test(text),
          timeUnit: unitOf(text),
        });
      }
      visit(text, path);
    }
  }
  for (const record of records) visit(record.value_text ?? '', []);
  return [...fields.values()];
}

/**
 * The first string field with only a few distinct values, if the keys are missing or nearly all distinct. Grouping by such
 * keys would give an example nothing to aggregate.
 */
export function findCategory(records: StoredRecord[], fields: Field[]): Field | undefined {
  const keys = new Set(records.map((record) => JSON.stringify(keyOf(record))));
  if (records.some((record) => keyOf(record) !== null) && keys.size <= records.length * 0.8) return undefined;
  return fields.find(({ pointer, example, timeUnit }) => {
    if (!example.startsWith('"') || timeUnit) return false;
    const values = new Set(records.map(({ value_text }) => textAt(value_text ?? '', pointer)));
    return (
      !values.has(undefined) && values.size > 1 && values.size <= Math.min(CATEGORIES_MAX, records.length / 2)
    );
  });
}

/** The smallest window size, of at least a minute, with which the records fill only a few windows. */
export function fittingWindowMs(records: StoredRecord[], time?: Field): number {
  const times = records.map((record) => timeOf(record, time)).filter(Number.isFinite);
  const span = Math.max(...times) - Math.min(...times);
  return WINDOW_SIZES_MS.find((size) => size >= 60_000 && span <= size * WINDOWS_MAX) ?? 86_400_000;
}

function timeOf(record: StoredRecord, field?: Field): number {
  if (!field) return record.timestamp;
  const text = textAt(record.value_text ?? '', field.pointer) ?? '';
  return isNumber(text) ? Number(text) * (field.timeUnit === 's' ? 1000 : 1) : Date.parse(unquote(text));
}

/**
 * The time unit of a value that looks like a timestamp. A number does if it falls between the 1990s and the
 * end of this century.
 */
function unitOf(text: string): Field['timeUnit'] {
  if (/^([7-9]\d{8}|[1-3]\d{9})(\.\d+)?$/.test(text)) return 's';
  return /^([7-9]\d{11}|[1-3]\d{12})$|^"\d{4}-\d\d-\d\d/.test(text) ? 'ms' : undefined;
}
