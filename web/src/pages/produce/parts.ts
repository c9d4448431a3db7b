// What the dashboard must know of a file before the broker reads it: its likely format, and where it can be cut into
// requests. Not here: its values, which only the broker reads.

import { formatCount } from '../../format';
import { readPieces } from '../../records/file';
import { jsonError, readFields } from '../../records/json';

/**
 * The file formats, with their labels. `records` goes to the route `records`, and the others are formats of
 * the route `values`.
 */
export const FORMATS = {
  json: 'JSON values',
  array: 'The elements of a JSON array',
  csv: 'The rows of a table (CSV)',
  text: 'Lines of text',
  records: 'Records with key, value and headers',
};

export type Format = keyof typeof FORMATS;

/** A run of whole lines of a file, which is sent in one request. */
export interface FilePart {
  text: string;
  /** The number of the part's first line in the file, counted from 1. Empty lines also count. */
  firstLine: number;
  /** The bytes of the file that were read so far. */
  bytes: number;
}

/** The target size of a part. Line breaks also count, so a part has fewer values than a request may have. */
const PART_CHARACTERS = 96 * 1024;
const PART_CHARACTERS_MAX = 64 * 1024 * 1024;
const RECORD_FIELD =
  /^((key|value)(_base64|_schema_id|_message|_error)?|value_text|headers|timestamp|topic|partition|offset|timestamp_type)$/;

/**
 * Guesses the format of a file from its name and the `start` of its text, which is empty if the browser
 * cannot read it.
 */
export function guessFormat(name: string, start: string): Format {
  const extension = /\.(\w+)(\.gz|\.zst)?$/i.exec(name)?.[1]?.toLowerCase() ?? '';
  const [first = '', second] = start.trim().split('\n', 2);
  if (['csv', 'tsv'].includes(extension)) return 'csv';
  if (isRecord(first)) return 'records';
  if (['ndjson', 'jsonl'].includes(extension) || first.startsWith('{')) return 'json';
  if (second && !jsonError(first)) return 'json';
  return ['txt', 'log'].includes(extension) && !/^\s*\[\s*\{/.test(start) ? 'text' : 'array';
}

/**
 * Whether a file can be cut into parts. A JSON array cannot, because it is one value to its last line. CSV
 * cannot, because its first rows decide how all rows are read.
 */
export function canCut(format: Format, start: string): boolean {
  return start !== '' && format !== 'csv' && (format !== 'array' || !start.trimStart().startsWith('['));
}

/** Cuts a file of any size at line ends. JSON is cut only between its values, also if they are indented. */
export async function* readParts(
  file: Blob,
  format: Format,
  encoding?: string,
  partCharacters = PART_CHARACTERS,
): AsyncGenerator<FilePart> {
  // Inside of a JSON value, a line break has a bracket that opens, a comma or a colon before it, or the reverse after it.
  const cut = format === 'text' || format === 'records' ? /\n/g : /[^\s,:[{]\s*\n(?=[^\S\n]*[^\s,:\]}])/g;
  let text = '';
  let firstLine = 1;
  let searchFrom = partCharacters;
  for await (const [piece, bytes] of readPieces(file, encoding)) {
    text += piece;
    for (cut.lastIndex = searchFrom; cut.test(text); cut.lastIndex = partCharacters) {
      const part = text.slice(0, cut.lastIndex);
      text = text.slice(part.length);
      yield { text: part, firstLine, bytes };
      firstLine += part.split('\n').length - 1;
    }
    searchFrom = Math.max(partCharacters, text.length);
    if (text.length > PART_CHARACTERS_MAX)
      throw new Error(`The value after line ${formatCount(firstLine)} is too large. Use levada produce.`);
  }
  if (text) yield { text, firstLine, bytes: file.size };
}

/**
 * Blanks the rejected lines, whose numbers count from 1. Returns `undefined` unless every remaining line is a
 * value by itself: the rest of an indented value must not be stored.
 */
export function withoutLines(text: string, rejected: ReadonlySet<number>): string | undefined {
  const lines = text.split('\n').map((line, index) => (rejected.has(index + 1) ? '' : line));
  return lines.some((line) => line.trim() && jsonError(line)) ? undefined : lines.join('\n');
}

/** Rewrites the line numbers in a broker message about a part to those of the file. */
export function shiftLines(message: string, firstLine: number): string {
  return message.replace(/(?<=\blines? |\blines \d+ to )\d+/g, (line) =>
    String(Number(line) + firstLine - 1),
  );
}

/** Whether a line is a record of the API or of an export, and not a plain value. */
function isRecord(line: string): boolean {
  const names = readFields(line).map(({ name }) => name);
  return names.some((name) => name.startsWith('value')) && names.every((name) => RECORD_FIELD.test(name));
}
