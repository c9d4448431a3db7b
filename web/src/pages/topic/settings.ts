// Converts the values of topic settings between the text of an input and JSON.

import type { Schemas } from '../../api/client';
import { formatBytes, formatDuration } from '../../format';
import { jsonError, unquote } from '../../records/json';

export type Setting = Schemas['TopicSetting'];

const UNITS: Record<string, Record<string, number>> = {
  ms: { ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 },
  bytes: { b: 1, kib: 2 ** 10, mib: 2 ** 20, gib: 2 ** 30, tib: 2 ** 40 },
};

/**
 * The order of the settings. Those that most users look for come first, and a switch comes before the
 * settings that depend on it.
 */
const ORDER = [
  /^(retention|cleanup|durability)/,
  /^schema\./,
  /^remote\.storage/,
  /^(local|remote)\./,
  /^iceberg\.enable/,
  /^iceberg/,
  /^/,
];

export function rankOf({ name }: Setting): number {
  return ORDER.findIndex((pattern) => pattern.test(name));
}

/** The values that an input suggests. */
export function choicesOf({ rule, default_value }: Setting): string[] {
  return typeof default_value === 'boolean' ? ['true', 'false'] : (rule.match(/"[^"]+"/g) ?? []).map(unquote);
}

/** Expands a unit: "7 d" becomes "604800000", and "1 KiB" becomes "1024". Other text is only trimmed. */
export function expandUnit(unit: Setting['unit'], input: string): string {
  const [, number = '', suffix = ''] = /^(\d+) ?([a-z]{1,3})$/.exec(input.trim().toLowerCase()) ?? [];
  const factor = UNITS[unit ?? '']?.[suffix];
  return factor ? String(BigInt(number) * BigInt(factor)) : input.trim();
}

/** The JSON for the text of an input. An empty input returns to the default. The broker rejects what does not fit. */
export function encodeSetting({ default_value }: Setting, text: string): string {
  if (!text) return 'null';
  return typeof default_value === 'string' || jsonError(text) ? JSON.stringify(text) : text;
}

/**
 * Explains the value of a setting, such as "7 d" for 604800000 ms; `undefined` if there is nothing to
 * explain.
 */
export function explainSetting({ name, unit }: Setting, text: string): string | undefined {
  if (name.startsWith('local.') && text === '-2') return name.replace('local.', '');
  if (!unit || !/^(-1|\d+)$/.test(text)) return undefined;
  const value = Number(text);
  if (value < 0 || value === Number.MAX_SAFE_INTEGER) return 'no limit';
  return unit === 'ms' ? formatDuration(value) : formatBytes(value);
}

/** Which stored records a change of a setting can delete. Both values are the effective ones. */
export function describeLoss(name: string, before: string, after: string): string | undefined {
  const limit = Number(after);
  const lowered = limit >= 0 && (Number(before) < 0 || limit < Number(before));
  if (name === 'retention.ms' && lowered) return `Records older than ${formatDuration(limit)} will be lost.`;
  if (name === 'retention.bytes' && lowered)
    return `The oldest records of partitions above ${formatBytes(limit)} will be lost.`;
  if (name === 'iceberg.retention.ms' && lowered)
    return `Rows of the table that are older than ${formatDuration(limit)} will be lost.`;
  const turnedOff = before.toLowerCase() === 'true' && after.toLowerCase() !== 'true';
  if (name === 'remote.storage.enable' && turnedOff)
    return 'The records that exist only in object storage will be lost.';
  if (name === 'iceberg.enable' && turnedOff) return 'The Iceberg table will be lost.';
  if (name === 'iceberg.schema') return describeDroppedColumns(before, after);
  if (name !== 'cleanup.policy') return undefined;
  if (after.includes('compact') && !before.includes('compact'))
    return 'All but the newest record of each key will be lost.';
  if (after.includes('delete') && !before.includes('delete'))
    return 'Records beyond the retention limits will be lost.';
  return undefined;
}

function describeDroppedColumns(before: string, after: string): string | undefined {
  if (jsonError(before) || jsonError(after)) return undefined;
  const [old, next] = [before, after].map((text) => JSON.parse(text) as Record<string, unknown> | null);
  const kept = Object.keys(next?.properties ?? {});
  const dropped = Object.keys(old?.properties ?? {}).filter((column) => !kept.includes(column));
  // Only the broker finds the columns of a schema that has parts.
  if (hasParts(old) || (hasParts(next) && dropped.length > 0))
    return 'The table will lose each column that the new schema lacks, with its values.';
  if (dropped.length === 0) return undefined;
  return `The table will lose these columns, with their values: ${dropped.join(', ')}.`;
}

function hasParts(schema: Record<string, unknown> | null | undefined): boolean {
  return ['$ref', 'allOf', 'anyOf', 'oneOf'].some((keyword) => schema?.[keyword] !== undefined);
}
