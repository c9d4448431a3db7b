// The quotas of a subject, and their values as text.

import { formatBytes, formatCount } from '../format';

export const QUOTAS = {
  bytes_in_per_second: { label: 'Bytes in', unit: '/s' },
  bytes_out_per_second: { label: 'Bytes out', unit: '/s' },
  requests_per_second: { label: 'Requests', unit: '/s' },
  module_ms_per_second: { label: 'Module time', unit: ' ms/s' },
  connections: { label: 'Connections', unit: '' },
};

export type QuotaName = keyof typeof QUOTAS;

export const QUOTA_NAMES = Object.keys(QUOTAS) as QuotaName[];

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

export function countsBytes(quota: QuotaName): boolean {
  return quota.startsWith('bytes_');
}

export function formatLimit(quota: QuotaName, limit: number): string {
  return (countsBytes(quota) ? formatBytes(limit) : formatCount(limit)) + QUOTAS[quota].unit;
}

/**
 * Formats a limit for an input field. Unlike `formatLimit` it is exact, so saving a form does not change the
 * other limits.
 */
export function writeLimit(limit: number | null | undefined, isBytes: boolean): string {
  if (!limit || !isBytes) return String(limit ?? '');
  const power = BYTE_UNITS.findLastIndex((_, index) => limit % 1024 ** index === 0);
  return `${limit / 1024 ** power} ${BYTE_UNITS[power]}`;
}

/**
 * Parses a limit such as "200" or "1.5 MiB". Returns `null` (no limit) for an empty string, and `undefined`
 * for an invalid one.
 */
export function parseLimit(text: string, isBytes: boolean): number | null | undefined {
  if (!text.trim()) return null;
  const [, number, unit] = /^(\d+(?:\.\d+)?) *([a-z]*)$/i.exec(text.trim()) ?? [];
  const power = unit ? BYTE_UNITS.findIndex((known) => known.toLowerCase() === unit.toLowerCase()) : 0;
  if (power < 0 || (unit && !isBytes)) return undefined;
  const limit = power > 0 ? Math.round(Number(number) * 1024 ** power) : Number(number);
  return Number.isSafeInteger(limit) ? limit : undefined;
}
