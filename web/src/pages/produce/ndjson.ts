// Reads an NDJSON file of any size in batches, and turns its lines into the records of a produce request.

import { jsonError, readFields, textAt, unquote } from '../../records/json';

export interface Line {
  /** From 1. Empty lines also count. */
  number: number;
  text: string;
}

const BATCH_BYTES = 256 * 1024;
const CONTENT_FIELD = /^(key|key_base64|value|value_text|value_base64|headers|timestamp)$/;
const POSITION_FIELD = /^(topic|partition|offset|timestamp_type)$/;

/** Yields the lines that are not empty, and how many bytes were read. It throws if the file is not UTF-8. */
export async function* readLines(
  file: Blob,
  batchBytes = BATCH_BYTES,
): AsyncGenerator<{ lines: Line[]; bytes: number }> {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  let unfinished = '';
  let number = 0;
  for (let start = 0; start < file.size; start += batchBytes) {
    const bytes = Math.min(file.size, start + batchBytes);
    const stream = bytes < file.size;
    const texts = (
      unfinished + decoder.decode(await file.slice(start, bytes).arrayBuffer(), { stream })
    ).split('\n');
    unfinished = stream ? (texts.pop() ?? '') : '';
    const lines = texts.map((text) => ({ number: ++number, text: text.trim() })).filter(({ text }) => text);
    if (lines.length > 0) yield { lines, bytes };
  }
}

/** Whether a line is a record of the API or of an export, and not a plain value. */
export function looksLikeRecord(line: string): boolean {
  const names = readFields(line).map(({ name }) => name);
  return (
    names.some((name) => name.startsWith('value')) &&
    names.every((name) => CONTENT_FIELD.test(name) || POSITION_FIELD.test(name))
  );
}

/** The record for a line that is a value. Invalid JSON stays as it is, and the broker rejects it with the reason. */
export function wrapValue(line: string, keyPointer: string): string {
  if (jsonError(line)) return line;
  const key = keyPointer ? textAt(line, keyPointer) : undefined;
  return `{"key":${key === undefined || key === 'null' ? 'null' : JSON.stringify(unquote(key))},"value":${line}}`;
}

/** An exported record without its old position. Other lines stay as they are. */
export function removePosition(line: string): string {
  const fields = readFields(line);
  if (!fields.some(({ name }) => name === 'offset') || jsonError(line)) return line;
  return `{${fields
    .filter(({ name }) => !POSITION_FIELD.test(name))
    .map(({ name, text }) => `${JSON.stringify(name)}:${text}`)
    .join(',')}}`;
}
