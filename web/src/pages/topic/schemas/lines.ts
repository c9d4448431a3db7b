// A schema as lines, and the lines in which two schemas differ.

import type { Schemas } from '../../../api/client';
import { compactJson, objectOf } from '../../../records/edit';
import { readFields, tokenize } from '../../../records/json';

/** Consecutive lines that are all unchanged, added or removed. */
export interface Run {
  kind: 'same' | 'added' | 'removed';
  lines: string[];
}

const FIRST_ATTRIBUTES = ['name', 'namespace', 'type', 'logicalType'];
const LINE_CHARACTERS = 80;
/**
 * The maximum number of line pairs to compare between the first and the last difference. With more, all of
 * those lines count as replaced.
 */
const PAIRS_MAX = 4_000_000;

/** Formats a schema, so that all versions have the same layout however they were written. */
export function formatSchema({ schemaType, schema }: Schemas['SchemaContent']): string {
  if (schemaType === 'PROTOBUF') return schema.trimEnd();
  const text = compactJson(schema);
  return formatJson(schemaType === 'JSON' ? text : sortAttributes(text), '');
}

/** Diffs two texts by their longest common subsequence of lines. A comma at the end of a line is ignored. */
export function compareLines(oldText: string, newText: string): Run[] {
  const oldLines = oldText.split('\n');
  const newLines = newText.split('\n');
  const before = oldLines.map(withoutComma);
  const after = newLines.map(withoutComma);
  let start = 0;
  while (start < before.length && before[start] === after[start]) start += 1;
  let tail = 0;
  while (start + tail < Math.min(before.length, after.length) && before.at(-1 - tail) === after.at(-1 - tail))
    tail += 1;
  const pairs = matchLines(
    before.slice(start, before.length - tail),
    after.slice(start, after.length - tail),
  );

  const runs: Run[] = [];
  append(runs, 'same', newLines.slice(0, start));
  let [oldAt, newAt] = [start, start];
  for (const [oldIndex, newIndex] of pairs) {
    append(runs, 'removed', oldLines.slice(oldAt, start + oldIndex));
    append(runs, 'added', newLines.slice(newAt, start + newIndex));
    [oldAt, newAt] = [start + oldIndex + 1, start + newIndex + 1];
    append(runs, 'same', newLines.slice(newAt - 1, newAt));
  }
  append(runs, 'removed', oldLines.slice(oldAt, oldLines.length - tail));
  append(runs, 'added', newLines.slice(newAt, newLines.length - tail));
  append(runs, 'same', newLines.slice(newLines.length - tail));
  return runs;
}

/** The index pairs of the lines in the longest common subsequence. */
function matchLines(before: string[], after: string[]): [number, number][] {
  if (before.length * after.length > PAIRS_MAX) return [];
  // For each pair of indexes, the length of that sequence from there on.
  const width = after.length + 1;
  const lengths = new Uint16Array((before.length + 1) * width);
  function lengthAt(row: number, column: number): number {
    return lengths[row * width + column] ?? 0;
  }
  for (let row = before.length - 1; row >= 0; row--) {
    for (let column = after.length - 1; column >= 0; column--) {
      lengths[row * width + column] =
        before[row] === after[column]
          ? lengthAt(row + 1, column + 1) + 1
          : Math.max(lengthAt(row + 1, column), lengthAt(row, column + 1));
    }
  }
  const pairs: [number, number][] = [];
  for (let row = 0, column = 0; lengthAt(row, column) > 0;) {
    if (before[row] === after[column]) pairs.push([row++, column++]);
    else if (lengthAt(row + 1, column) >= lengthAt(row, column + 1)) row += 1;
    else column += 1;
  }
  return pairs;
}

function append(runs: Run[], kind: Run['kind'], lines: string[]): void {
  const last = runs.at(-1);
  if (last?.kind === kind) last.lines = last.lines.concat(lines);
  else if (lines.length > 0) runs.push({ kind, lines });
}

function withoutComma(line: string): string {
  return line.replace(/,$/, '');
}

/**
 * Sorts the attributes of an Avro schema. Their order has no meaning, and each library has its own. A default
 * is data, and stays as it is.
 */
function sortAttributes(text: string): string {
  const members = readFields(text).map(({ name, text }) => ({
    name,
    text: name === 'default' ? text : sortAttributes(text),
  }));
  if (members.length === 0) return text;
  if (text.startsWith('[')) return `[${members.map(({ text }) => text).join(',')}]`;
  return objectOf(members.sort((a, b) => rankOf(a.name) - rankOf(b.name) || a.name.localeCompare(b.name)));
}

function rankOf(attribute: string): number {
  return FIRST_ATTRIBUTES.includes(attribute) ? FIRST_ATTRIBUTES.indexOf(attribute) : FIRST_ATTRIBUTES.length;
}

/**
 * Indents JSON. A short value with no object inside, such as a plain field, stays on one line, so a new field
 * is one new line.
 */
function formatJson(text: string, indent: string): string {
  if (text.length <= LINE_CHARACTERS && !text.includes('{', 1))
    return Array.from(tokenize(text), ({ kind, text }) =>
      ['colon', 'comma'].includes(kind) ? `${text} ` : text,
    ).join('');
  const isList = text.startsWith('[');
  const members = readFields(text).map(
    (field) =>
      `${indent}  ${isList ? '' : `${JSON.stringify(field.name)}: `}${formatJson(field.text, `${indent}  `)}`,
  );
  return members.length > 0 ? `${text.charAt(0)}\n${members.join(',\n')}\n${indent}${text.slice(-1)}` : text;
}
