// Chooses the JSON fields that become columns of the record table.

import { isNumber, jsonError, readFields, unquote, type JsonField } from '../../records/json';
import type { StoredRecord } from '../../records/payload';

export interface Column {
  name: string;
  width: number;
  /** For a numeric column, the largest number of characters from the decimal point to the end of a value. */
  fraction?: number;
}

/** The number of records from which the columns are chosen. After that, the columns stay as they are. */
export const SAMPLE_ROWS = 40;
/**
 * The maximum length of a value that is shown whole. A longer value is truncated, and shown with its size.
 */
export const PREVIEW_CHARACTERS = 8192;

const COLUMNS_MAX = 12;

/** The fields of a value that is a JSON object of moderate size; none for other values. */
export function fieldsOf({ value_text: text = '' }: StoredRecord): JsonField[] {
  return text.startsWith('{') && text.length <= PREVIEW_CHARACTERS && !jsonError(text)
    ? readFields(text)
    : [];
}

/** Fields that most records have, the most informative first. A copy of the key is left out. */
export function chooseColumns(records: StoredRecord[], filterText = ''): Column[] {
  const fields = new Map<string, string[]>();
  for (const record of records) {
    for (const { name, text } of fieldsOf(record)) {
      if (unquote(text) !== record.key) fields.set(name, [...(fields.get(name) ?? []), text]);
    }
  }
  return [...fields]
    .filter(([, texts]) => texts.length > records.length / 2)
    .map(([name, texts]) => ({ name, texts, rank: filterText.includes(`/${name}`) ? 0 : rank(texts) }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, COLUMNS_MAX)
    .map(({ name, texts }) => measure(name, texts));
}

/** The first columns that fit into a width. */
export function fitColumns(columns: Column[], width: number): Column[] {
  let used = 0;
  return columns.filter((column) => (used += column.width) <= width);
}

/**
 * The text to show for a JSON value. A string loses its quotes, unless it would then look like another value.
 */
export function cellText(text: string): string {
  const content = unquote(text);
  return isNumber(content) || /^(null|true|false|)$|^[[{]/.test(content) ? text : content;
}

export function fractionLength(number: string): number {
  return number.includes('.') ? number.length - number.indexOf('.') : 0;
}

/** The width in pixels of a cell for texts of this length. */
export function cellWidth(characters: number): number {
  return Math.min(250, Math.ceil(characters * 7.6) + 22);
}

function rank(texts: string[]): number {
  const timesOrNested = texts.every((text) => /^(\d{13}$|"\d{4}-\d\d-\d\dT|[[{])/.test(text));
  if (timesOrNested) return 3;
  return new Set(texts).size > texts.length / 3 ? 1 : 2;
}

function measure(name: string, texts: string[]): Column {
  const fraction = texts.every(isNumber) ? Math.max(...texts.map(fractionLength)) : undefined;
  const lengths = texts.map(
    (text) => text.length + (fraction === undefined ? 0 : fraction - fractionLength(text) + 1),
  );
  return { name, fraction, width: cellWidth(Math.max(name.length, ...lengths)) };
}
