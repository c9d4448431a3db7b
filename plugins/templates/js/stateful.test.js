import assert from 'node:assert/strict';
import { test } from 'node:test';

import { handle } from './levada/testing.js';
import { module, stateful } from './module.js';

test('records add up, and move the timer', () => {
  module.init('{"quiet_ms":100}');
  const results = handle(stateful, [
    { key: 'new', time: 1000, source: 'orders', record: { value: { amount: 12 } } },
    { key: 'late', time: 900, state: { count: 1, sum: 12 }, timer: 1100, source: 'orders', record: { value: { amount: 30 } } },
    { key: 'no number', time: 1000, source: 'orders', record: { value: 'words' } },
  ]);
  assert.deepEqual(results, [{ state: { count: 1, sum: 12 }, timer: 1100 }, { state: { count: 2, sum: 42 }, timer: 1100 }, {}]);
});

test('the timer emits the total, and removes it', () => {
  module.init('{"quiet_ms":100}');
  const results = handle(stateful, [{ key: 'quiet', time: 1100, state: { count: 2, sum: 42 } }]);
  assert.deepEqual(results, [{ state: null, emit: [{ value: { count: 2, sum: 42 } }] }]);
});
