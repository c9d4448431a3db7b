// Turns the produce form into a request body. Values are copied as text, so every digit stays as typed.

import { quoteForShell } from '../../format';
import { jsonError } from '../../records/json';
import { headersOf, keyOf, textOf, valueOf, type Payload, type StoredRecord } from '../../records/payload';

/** `optional` is text, but null if it is empty. */
export type Encoding = 'json' | 'optional' | 'text' | 'base64' | 'null';

export interface Part {
  encoding: Encoding;
  text: string;
}

export interface Draft {
  key: Part;
  value: Part;
  headers: { name: string; value: Part }[];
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

/** A draft that stores the same bytes again. */
export function draftOf(record: StoredRecord): Draft {
  const value = partOf(valueOf(record));
  // As JSON, the broker would trim white space and take `null` for a tombstone.
  if (value.encoding === 'text' && /^\{.*\}$/s.test(value.text) && !jsonError(value.text))
    value.encoding = 'json';
  const headers = headersOf(record).map(([name, payload]) => ({ name, value: partOf(payload) }));
  return { key: partOf(keyOf(record)), value, headers, partition: null, templated: false };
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

/** `crypto.randomUUID` does not exist on plain HTTP beyond loopback. */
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
  const headers = draft.headers.map((header) => [header.name, payloadOf(header.value, number)]);
  const members = [];
  if (key !== null)
    members.push(`"${typeof key === 'string' ? 'key' : 'key_base64'}":${JSON.stringify(textOf(key))}`);
  if (value === null) members.push('"value":null');
  else if (draft.value.encoding === 'json') members.push(`"value":${textOf(value)}`);
  else members.push(`"value_${draft.value.encoding}":${JSON.stringify(textOf(value))}`);
  if (headers.length > 0) members.push(`"headers":${JSON.stringify(headers)}`);
  if (draft.partition !== null) members.push(`"partition":${draft.partition}`);
  return `{${members.join(',')}}`;
}

function payloadOf({ encoding, text }: Part, number?: number): Payload {
  if (encoding === 'null' || (encoding === 'optional' && !text)) return null;
  if (encoding === 'base64') return { base64: text };
  return number === undefined ? text : fillTemplate(text, number);
}

function partOf(payload: Payload): Part {
  return {
    encoding: payload === null ? 'null' : typeof payload === 'string' ? 'text' : 'base64',
    text: textOf(payload),
  };
}

function randomInteger(min: number, max: number): number {
  return min + Math.floor(Math.random() * (max - min + 1));
}
