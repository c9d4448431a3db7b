// Exports records as NDJSON or CSV.

import { isNumber } from './json';
import { keyOf, textOf, valueOf, type Payload, type StoredRecord } from './payload';

/**
 * Matches the start of a spreadsheet formula, even after spaces. It also matches after apostrophes, so that a
 * program can undo the escape.
 */
const FORMULA = /^'*([\t\r\n]|\s*[=+\-@＝＋－＠])/;

/** Formats records as NDJSON: one on each line, as the API returns it with `format=text`. */
export function toNdjson(records: StoredRecord[]): string {
  return records.map((record) => `${JSON.stringify({ ...record, topic: undefined })}\n`).join('');
}

/**
 * Formats records as CSV (RFC 4180). The encoding columns say whether a cell is `text`, `decoded` with a
 * schema, `base64` or `null`. A cell that begins like a formula and is not a number gets a leading
 * apostrophe.
 */
export function toCsv(records: StoredRecord[]): string {
  const lines = records.map((record) =>
    [
      record.partition,
      record.offset,
      record.timestamp,
      ...cells(keyOf(record), record.key_schema_id),
      ...cells(valueOf(record), record.value_schema_id),
      quote(JSON.stringify(record.headers)),
    ].join(','),
  );
  return ['partition,offset,timestamp,key,key_encoding,value,value_encoding,headers', ...lines, ''].join(
    '\r\n',
  );
}

export function saveFile(name: string, text: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text]));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}

function cells(payload: Payload, schemaId?: number): string[] {
  if (payload === null) return ['', 'null'];
  const encoding = typeof payload !== 'string' ? 'base64' : schemaId === undefined ? 'text' : 'decoded';
  return [quote(keepAsText(textOf(payload))), encoding];
}

function keepAsText(cell: string): string {
  return FORMULA.test(cell) && !isNumber(cell) ? `'${cell}` : cell;
}

function quote(text: string): string {
  return `"${text.replaceAll('"', '""')}"`;
}
