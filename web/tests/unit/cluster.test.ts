import { expect, test } from 'vitest';
import type { Schemas } from '../../src/api/client';
import { findBrokenLinks, findClocks } from '../../src/api/cluster';
import { describeForecast, findUrgent } from '../../src/forecast';
import { labelOf, parseMetrics } from '../../src/pages/server/metrics';
import { describeMove } from '../../src/pages/server/moves';
import { describeUpgrade } from '../../src/pages/server/upgrade';

function reader(state: Schemas['ForecastState'], catch_up_ms: number | null, loss_in_ms: number | null) {
  return { catch_up_ms, loss_in_ms, forecast: { state, text: '' } };
}

test.each([
  ['known', 0, null, 'keeps up'],
  ['known', 754_000, null, 'catches up in 12 min'],
  ['known', null, null, 'never catches up'],
  ['known', 754_000, 0, 'loses records now'],
  ['measuring', null, null, 'measuring'],
  ['measuring', null, 11_000_000, 'loses records in 3 h'],
  ['unavailable', null, null, 'unknown'],
] as const)('a forecast that is %s, with %s and %s ms, reads "%s"', (state, catchUp, loss, expected) => {
  expect(describeForecast(reader(state, catchUp, loss))).toBe(expected);
});

test('only a loss within a day is urgent, and the soonest is first', () => {
  const readers = [5000, null, 90_000_000, 0].map((loss) => reader('known', null, loss));
  expect(findUrgent(readers).map(({ loss_in_ms }) => loss_in_ms)).toEqual([0, 5000]);
});

test.each([
  [[1, 2, 3], [4, 2, 3], 'from node 1 to node 4'],
  [[1], [1, 2, 3], 'a copy to nodes 2 and 3'],
  [[1, 2], [1], 'off node 2'],
  [[1, 2], [2, 1], 'the leader to node 2'],
])('a move from %j to %j goes %s', (from, to, expected) => {
  expect(describeMove({ from, to })).toBe(expected);
});

test('an upgrade is described only while the nodes have different feature levels', () => {
  const nodes = [15, 14, 14].map((feature_level, index) => ({ id: index + 1, feature_level }));
  expect(describeUpgrade({ feature_level: 14, nodes })).toBe(
    'The upgrade waits for nodes 2 and 3. Until then, each node can return to a version with feature level 14.',
  );
  expect(describeUpgrade({ feature_level: 14, nodes: nodes.slice(1) })).toBeUndefined();
  expect(describeUpgrade({ feature_level: 14, warning: 'no quorum', nodes })).toBeUndefined();
});

test('a held upgrade waits for the older nodes, and then for the operator', () => {
  const held = { id: 1, feature_level: 15, pending_level: 16 };
  const older = { id: 2, feature_level: 15 };
  expect(describeUpgrade({ feature_level: 15, nodes: [held, older] })).toContain('waits for node 2.');
  expect(describeUpgrade({ feature_level: 15, nodes: [held] })).toContain('levada cluster finalize');
});

test('a broken link is named with its direction, and an older node reports none', () => {
  const titles = findBrokenLinks({ broken_links: [{ from: 3, to: 2 }] }).map(({ title }) => title);
  expect(titles).toEqual(['Node 3 cannot call node 2']);
  expect(findBrokenLinks({})).toEqual([]);
});

test('a wrong clock is named only if a majority knows the time', () => {
  const nodes = [
    { id: 1 },
    { id: 2, clock_skew: { ahead_ms: -7_199_998, uses_majority_time: true } },
    { id: 3, clock_skew: { ahead_ms: 90_000, uses_majority_time: false } },
  ];
  expect(findClocks({ nodes }).map(({ title }) => title)).toEqual([
    'The clock of node 2 is 2 h behind',
    'The clocks of the nodes differ',
  ]);
});

test('metrics are summed over their labels, and forecasts are left out', () => {
  const text = `# HELP levada_group_lag Lag.
levada_group_lag{group="a"} 2
levada_group_lag{group="b\u2028levada_group_lag 9\u2028"} 3
# HELP levada_group_loss_in_seconds Loss.
levada_group_loss_in_seconds{group="a"} +Inf`;
  expect(parseMetrics(text)).toEqual([{ name: 'levada_group_lag', help: 'Lag', value: 5 }]);
});

test.each([
  ['levada_http_requests_total', 'HTTP requests'],
  ['levada_sql_memory_bytes_max', 'SQL memory limit'],
  ['levada_store_checked_timestamp_seconds', 'Last object storage check'],
])('the metric %s has the label %s', (name, label) => {
  expect(labelOf(name)).toBe(label);
});
