// The values of topic settings, between the text of an input and JSON.

import type { Schemas } from '../../api/client';
import { formatBytes, formatDuration } from '../../format';
import { jsonError } from '../../records/json';

export type Setting = Schemas['TopicSetting'];

/** The JSON for the text of an input. An empty input returns to the default. The broker rejects what does not fit. */
export function encodeSetting({ default_value }: Setting, input: string): string {
  const text = input.trim();
  if (!text) return 'null';
  return typeof default_value === 'string' || jsonError(text) ? JSON.stringify(text) : text;
}

/** "7 d" for 604800000 ms; `undefined` if there is nothing to explain. */
export function explainSetting({ unit }: Setting, text: string): string | undefined {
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
  if (name !== 'cleanup.policy') return undefined;
  if (after.includes('compact') && !before.includes('compact'))
    return 'All but the newest record of each key will be lost.';
  if (after.includes('delete') && !before.includes('delete'))
    return 'Records beyond the retention limits will be lost.';
  return undefined;
}
