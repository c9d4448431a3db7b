// Records as files.

import { keyOf, textOf, valueOf, type Payload, type StoredRecord } from './payload';

/** One record on each line, as the API returns it with `format=text`. */
export function toNdjson(records: StoredRecord[]): string {
  return records.map((record) => `${JSON.stringify({ ...record, topic: undefined })}\n`).join('');
}

/** RFC 4180. The encoding columns say whether a cell is `text`, `base64` or `null`. */
export function toCsv(records: StoredRecord[]): string {
  const lines = records.map((record) =>
    [
      record.partition,
      record.offset,
      record.timestamp,
      ...cells(keyOf(record)),
      ...cells(valueOf(record)),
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

function cells(payload: Payload): string[] {
  if (payload === null) return ['', 'null'];
  return [quote(textOf(payload)), typeof payload === 'string' ? 'text' : 'base64'];
}

function quote(text: string): string {
  return `"${text.replaceAll('"', '""')}"`;
}
