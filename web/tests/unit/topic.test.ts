import { expect, test } from 'vitest';
import type { Topic } from '../../src/api/topics';
import { formatBytes, formatDuration } from '../../src/format';
import { describeLocalRetention } from '../../src/pages/storage/retention';
import { describeLoss, expandUnit } from '../../src/pages/topic/settings';
import { dragBrush, roundStep } from '../../src/pages/topic/timeline';

test.each([
  ['new', 7.5, 2.5, { start: 2, end: 8 }],
  ['new', 8.2, 30, { start: 8, end: 10 }],
  ['all', 4, 30, { start: 7, end: 10 }],
  ['start', 3, 9, { start: 5, end: 6 }],
  ['end', 6, -9, { start: 3, end: 4 }],
] as const)('a drag of %s from %d to %d keeps the brush inside the timeline', (grip, from, to, expected) => {
  expect(dragBrush({ start: 3, end: 6 }, grip, from, to, 10)).toEqual(expected);
});

test('buckets have round lengths', () => {
  expect([1, 7, 3650].map((days) => formatDuration(roundStep(days * 86_400_000, 200)))).toEqual([
    '10 min',
    '1 h',
    '19 d',
  ]);
});

test('a setting accepts the units of its kind', () => {
  expect(['7 d', '5min', ' -1', '2 GiB'].map((text) => expandUnit('ms', text))).toEqual([
    '604800000',
    '300000',
    '-1',
    '2 GiB',
  ]);
  expect(expandUnit('bytes', '2 GiB')).toBe('2147483648');
});

test('durations and sizes are short', () => {
  expect([0, 1.84, 252_400].map(formatDuration)).toEqual(['0 ms', '1.8 ms', '4 min 12 s']);
  expect([0, 1536, 2 ** 30].map(formatBytes)).toEqual(['0 B', '1.5 KiB', '1 GiB']);
});

test.each([
  ['retention.ms', '-1', '1000', true],
  ['retention.ms', '1000', '-1', false],
  ['retention.bytes', '10', '9', true],
  ['retention.bytes', '9', '10', false],
  ['cleanup.policy', 'compact', 'compact,delete', true],
  ['cleanup.policy', 'compact,delete', 'compact', false],
  ['segment.ms', '10', '9', false],
  ['local.retention.ms', '-2', '0', false],
  ['remote.storage.enable', 'true', 'false', true],
  ['remote.storage.enable', 'false', 'true', false],
  ['iceberg.enable', 'true', 'false', true],
  ['iceberg.retention.ms', '-1', '1000', true],
  ['iceberg.schema', '{}', '{"properties":{"a":{}}}', false],
  ['iceberg.schema', '{"properties":{"a":{}}}', '{"properties":{"a":{},"b":{}}}', false],
  ['iceberg.schema', '{"properties":{"a":{},"b":{}}}', '{"properties":{"a":{}}}', true],
  ['iceberg.schema', '{"$ref":"#/$defs/Order"}', '{}', true],
  ['iceberg.schema', '{"properties":{"a":{}}}', '{', false],
])('a change of %s from %s to %s can lose records: %s', (name, before, after, loses) => {
  expect(describeLoss(name, before, after) !== undefined).toBe(loses);
});

test.each([
  [{}, true, '7 d'],
  [{ 'local.retention.ms': 3_600_000, 'retention.bytes': 1024 }, true, '1 h, up to 1 KiB a partition'],
  [{ 'local.retention.ms': 3_600_000 }, false, '7 d'],
  [{ 'local.retention.ms': 3_600_000, 'remote.log.copy.disable': true }, true, '7 d'],
  [{ 'local.retention.bytes': 0 }, true, 'the newest segment'],
  [{ 'retention.ms': -1 }, true, 'everything'],
  [{ 'cleanup.policy': 'compact' }, true, 'everything'],
])('with %o and a tier (%s), the disk keeps %s', (settings, tier, expected) => {
  const defaults = {
    'cleanup.policy': 'delete',
    'retention.ms': 604_800_000,
    'retention.bytes': -1,
    'local.retention.ms': -2,
    'local.retention.bytes': -2,
  };
  const topic = { effective_config: { ...defaults, ...settings }, partitions: [{ tier }] };
  expect(describeLocalRetention(topic as unknown as Topic)).toBe(expected);
});
