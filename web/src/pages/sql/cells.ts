// The values of a row as the table shows them. Numbers keep their text.

import { formatUtc } from '../../format';
import { isNumber, readFields, textAt, unquote } from '../../records/json';
import { cellText } from '../topic/columns';
import type { Row } from './result';

export interface Cell {
  /** The kind of cell. A `mark` stands for a value without text, and looks unlike any string. */
  kind: 'text' | 'number' | 'mark';
  text: string;
}

const CELL_CHARACTERS_MAX = 200;
const DAY_MS = 86_400_000;

/** The JSON text of the row. */
export function textOfRow({ line }: Row): string {
  return textAt(line, '/row') ?? '{}';
}

export function cellsOf(row: Row, columns: { name: string; type: string }[]): Cell[] {
  const fields = new Map(readFields(textOfRow(row)).map(({ name, text }) => [name, text]));
  return columns.map(({ name, type }) => toCell(fields.get(name) ?? 'null', type));
}

function toCell(json: string, type: string): Cell {
  if (json === 'null') return { kind: 'mark', text: 'null' };
  if (json === '""') return { kind: 'mark', text: 'empty' };
  const time = formatTime(json, type);
  const text = time ?? (type === 'STRING' ? unquote(json) : cellText(json));
  return {
    kind: !time && isNumber(json) ? 'number' : 'text',
    text: text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text,
  };
}

/** Formats the value of a time column in UTC. A time beyond the year 9999 stays a number. */
function formatTime(json: string, type: string): string | undefined {
  if (!['TIMESTAMP', 'DATE', 'TIME'].includes(type) || !/^-?\d+$/.test(json)) return undefined;
  const utc = formatUtc(Number(json) * (type === 'DATE' ? DAY_MS : 1));
  if (!/^\d{4}-/.test(utc)) return undefined;
  return type === 'TIMESTAMP' ? utc : type === 'DATE' ? utc.slice(0, 10) : utc.slice(11, -1);
}
