// Turns the produce form into a request body. Values are copied as text, so every digit stays as typed.

import { quoteForShell } from '../../format';
import { jsonError } from '../../records/json';
import {
  headersOf,
  keyOf,
  textOf,
  valueOf,
  type Payload,
  type RecordPart,
  type StoredRecord,
} from '../../records/payload';

/** How the text of a `DraftPart` is sent. `optional` is like `text`, but sends null if the text is empty. */
export type Encoding = 'json' | 'optional' | 'text' | 'base64' | 'null';

export interface DraftPart {
  encoding: Encoding;
  text: string;
  /** The text and the bytes as they were read, if this is a copied key or value that has a schema. */
  decoded?: { text: string; base64: string; schemaId: number; message?: string };
}

export interface Draft {
  key: DraftPart;
  value: DraftPart;
  headers: { name: string; value: DraftPart }[];
  partition: number | null;
  /** Whether placeholders are replaced. */
  templated: boolean;
}

export const PLACEHOLDERS = {
  '{{n}}': 'the number of the record, from 1',
  '{{now}}': 'the time in milliseconds since 1970',
  '{{uuid}}': 'a random UUID',
  '{{int 1 100}}': 'a random integer in this range',
  '{{pick a b c}}': 'one of these words',
};

export function newDraft(): Draft {
  return {
    key: { encoding: 'optional', text: '' },
    value: { encoding: 'json', text: '{"message": "Hello", "number": {{n}}}' },
    headers: [],
    partition: null,
    templated: true,
  };
}

/** Copies a record into a draft that stores the same bytes again. */
export function draftOf(record: StoredRecord): Draft {
  const key = withSchema(partOf(keyOf(record)), record, 'key');
  const value = withSchema(partOf(valueOf(record)), record, 'value');
  // As JSON, the broker would trim white space and take `null` for a tombstone.
  const isObject = value.encoding === 'text' && /^\{.*\}$/s.test(value.text) && !jsonError(value.text);
  if (isObject || value.decoded) value.encoding = 'json';
  const headers = headersOf(record).map(([name, payload]) => ({ name, value: partOf(payload) }));
  return { key, value, headers, partition: null, templated: false };
}

/** Why the value cannot be sent. */
export function checkValue({ value, templated }: Draft): string | undefined {
  return value.encoding === 'json'
    ? jsonError(templated ? fillTemplate(value.text, 1) : value.text)
    : undefined;
}

/** The body for `count` records, of which the first has the number `first`. */
export function encodeBody(draft: Draft, first: number, count: number): string {
  return `{"records":[${Array.from({ length: count }, (_, index) => encodeRecord(draft, first + index)).join(',')}]}`;
}

export function toCurl(origin: string, topic: string, body: string): string {
  const url = `${origin}/v1/topics/${encodeURIComponent(topic)}/records`;
  return `curl ${quoteForShell(url)} \\\n  -H 'Content-Type: application/json' \\\n  -d ${quoteForShell(body)}`;
}

/** Returns a random UUID. `crypto.randomUUID` is not available over plain HTTP, except on loopback. */
export function randomUuid(): string {
  return 'xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx'.replace(/x/g, () => randomInteger(0, 15).toString(16));
}

export function fillTemplate(text: string, number: number): string {
  return text.replace(/\{\{(n|now|uuid|int -?\d+ -?\d+|pick [^{}]+)\}\}/g, (_, placeholder: string) => {
    const [name, ...words] = placeholder.trim().split(/ +/);
    if (name === 'n') return String(number);
    if (name === 'now') return String(Date.now());
    if (name === 'int') return String(randomInteger(Number(words[0]), Number(words[1])));
    if (name === 'pick') return words[randomInteger(0, words.length - 1)] ?? '';
    return randomUuid();
  });
}

function encodeRecord(draft: Draft, recordNumber: number): string {
  const number = draft.templated ? recordNumber : undefined;
  const key = payloadOf(draft.key, number);
  const value = payloadOf(draft.value, number);
  const members = [...keyMembers(draft.key, key), ...valueMembers(draft.value, value)];
  // A frame in a header belongs to the stored bytes.
  const staleFrames = [
    isChanged(draft.key, key) && '__key_schema_id',
    isChanged(draft.value, value) && '__value_schema_id',
  ];
  const headers = draft.headers
    .filter(({ name }) => !staleFrames.includes(name))
    .map((header) => [header.name, payloadOf(header.value, number)]);
  if (headers.length > 0) members.push(`"headers":${JSON.stringify(headers)}`);
  if (draft.partition !== null) members.push(`"partition":${draft.partition}`);
  return `{${members.join(',')}}`;
}

function keyMembers(part: DraftPart, key: Payload): string[] {
  if (key === null) return [];
  if (typeof key !== 'string') return [member('key_base64', key.base64)];
  if (key === part.decoded?.text) return [member('key_base64', part.decoded.base64)];
  return [member('key', key), ...schemaMembers('key', part)];
}

function valueMembers(part: DraftPart, value: Payload): string[] {
  if (value === null) return ['"value":null'];
  if (typeof value !== 'string') return [member('value_base64', value.base64)];
  if (value === part.decoded?.text) return [member('value_base64', part.decoded.base64)];
  const text = part.encoding === 'json' ? `"value":${value}` : member('value_text', value);
  return [text, ...schemaMembers('value', part)];
}

function schemaMembers(name: RecordPart, { decoded }: DraftPart): string[] {
  if (!decoded) return [];
  const id = member(`${name}_schema_id`, decoded.schemaId);
  return decoded.message ? [id, member(`${name}_message`, decoded.message)] : [id];
}

function member(name: string, value: string | number): string {
  return `"${name}":${JSON.stringify(value)}`;
}

function isChanged({ decoded }: DraftPart, payload: Payload): boolean {
  return decoded !== undefined && payload !== decoded.text;
}

function withSchema(part: DraftPart, record: StoredRecord, name: RecordPart): DraftPart {
  const schemaId = record[`${name}_schema_id`];
  const base64 = record[`${name}_base64`];
  if (schemaId === undefined || base64 === undefined) return part;
  return { ...part, decoded: { text: part.text, base64, schemaId, message: record[`${name}_message`] } };
}

function payloadOf({ encoding, text }: DraftPart, number?: number): Payload {
  if (encoding === 'null' || (encoding === 'optional' && !text)) return null;
  if (encoding === 'base64') return { base64: text };
  return number === undefined ? text : fillTemplate(text, number);
}

function partOf(payload: Payload): DraftPart {
  return {
    encoding: payload === null ? 'null' : typeof payload === 'string' ? 'text' : 'base64',
    text: textOf(payload),
  };
}

function randomInteger(min: number, max: number): number {
  return min + Math.floor(Math.random() * (max - min + 1));
}
