// The parts of a record that was read with `format=text`: keys, values and headers are null, text or bytes.
// A key or value with a schema has both forms: the decoded text, and the stored bytes.

import type { Schemas } from '../api/client';

/**
 * A record as the API returns it. The HTTP client widens the pairs of `headers` to arrays, and `headersOf`
 * returns them as pairs.
 */
export type StoredRecord = Omit<Schemas['ReadRecord'], 'headers'> & { headers: Payload[][] };

/** A key, value or header value, in the form that the API uses for header values. */
export type Payload = null | string | { base64: string };

export type RecordPart = 'key' | 'value';

/** The key of the NULL group, and of a row whose only key column is NULL. No text has this noncharacter. */
export const NULL_KEY = '\uFFFE';

/** The name of a group where only plain text fits. */
export function formatGroupKey(key: string): string {
  return key === NULL_KEY ? 'NULL' : key;
}

/** The key of a record, decoded if it has a schema. */
export function keyOf(record: StoredRecord): Payload {
  return record.key ?? bytesOf(record.key_base64);
}

/** The value of a record, decoded if it has a schema. */
export function valueOf(record: Pick<StoredRecord, 'value_text' | 'value_base64'>): Payload {
  return record.value_text ?? bytesOf(record.value_base64);
}

/** The value of a record as it is stored in the topic. */
export function storedValueOf(record: StoredRecord): Payload {
  return bytesOf(record.value_base64) ?? valueOf(record);
}

export function headersOf(record: StoredRecord): [name: string, value: Payload][] {
  return record.headers as [string, Payload][];
}

/** The position of a record as "partition:offset", the form used in links. */
export function positionOf(record: { partition: number; offset: number }): string {
  return `${record.partition}:${record.offset}`;
}

export function parsePosition(text = ''): { partition: number; offset: number } | undefined {
  const match = /^(\d+):(\d+)$/.exec(text);
  return match ? { partition: Number(match[1]), offset: Number(match[2]) } : undefined;
}

/** The text of a payload, or its Base64 if it is binary. */
export function textOf(payload: Payload): string {
  return typeof payload === 'string' ? payload : (payload?.base64 ?? '');
}

export function byteLength(payload: Payload): number {
  const text = textOf(payload);
  if (typeof payload === 'string') return new TextEncoder().encode(text).length;
  return (text.length / 4) * 3 - (text.endsWith('==') ? 2 : Number(text.endsWith('=')));
}

/** The first `limit` bytes of a payload. The rest is not decoded. */
export function firstBytes(payload: Payload, limit: number): Uint8Array {
  const bytes =
    typeof payload === 'string'
      ? new TextEncoder().encode(payload.slice(0, limit + 1))
      : Uint8Array.from(atob(textOf(payload).slice(0, Math.ceil(limit / 3) * 4)), (byte) =>
          byte.charCodeAt(0),
        );
  return bytes.subarray(0, limit);
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

/** Formats bytes as a hex dump, with eight on each line: position, hex, ASCII. */
export function hexDump(bytes: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 8) {
    const line = bytes.subarray(at, at + 8);
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${toHex(line).padEnd(23)}  ${ascii}`);
  }
  return lines.join('\n');
}

function bytesOf(base64: string | undefined): Payload {
  return base64 === undefined ? null : { base64 };
}
