import { expect, test } from 'vitest';
import { cellsOf, changedFields, groupCells, removedFields } from '../../src/pages/modules/comparison';

function cells(run: object) {
  return cellsOf({ failed: [], differences: [], ...run } as unknown as Parameters<typeof cellsOf>[0]);
}

function outputsFor(...inputs: number[]) {
  return inputs.map((input) => ({ input, record: { value_text: '1' } }));
}

test('each record of a comparison has the kind of its difference', () => {
  const run = {
    world: 'transform',
    inputs: 7,
    outputs: outputsFor(0, 1, 2),
    verdicts: [{ input: 5, verdict: 'reject', reason: 'bad' }],
    failed: [{ input: 6, reason: 'trap' }],
    compared: { outputs: outputsFor(0, 1, 3), failed: [] },
    differences: [1, 2, 3, 5, 6].map((input) => ({ input })),
  };
  expect(cells(run).map(({ kind }) => kind)).toEqual([
    'passed',
    'changed',
    'added',
    'removed',
    'dropped',
    'failed',
    'failed',
  ]);
});

test('aggregators are compared by key', () => {
  const same = { group: { key: null, value_text: '1' } };
  const run = {
    world: 'aggregator',
    inputs: 50,
    outputs: [same, { group: { key: 'null', value_text: '2' } }],
    compared: { outputs: [{ group: { key: 'null', value_text: '3' } }, same], failed: [] },
  };
  expect(cells(run)).toMatchObject([
    { label: 'Key null', differs: false },
    { label: 'Key "null"', differs: true },
  ]);
});

test('a field that differs only in its last digit has changed', () => {
  expect(changedFields('{"a":1,"n":9007199254740993}', '{"n":9007199254740992,"a":1}')).toEqual(['n']);
});

test('a record keeps the name of its output', () => {
  const outputs = outputsFor(0).map((output) => ({ ...output, to: 'big' }));
  expect(cells({ world: 'transform', inputs: 1, outputs })[0]?.tried.outputs).toMatchObject([{ to: 'big' }]);
});

test('records that go to different outputs are drawn apart', () => {
  const outputs = outputsFor(0, 1, 2, 2, 3).map((output, index) => ({
    ...output,
    to: [undefined, 'big', 'big', undefined, 'big'][index],
  }));
  expect(groupCells(cells({ world: 'transform', inputs: 4, outputs }))).toMatchObject([
    { outputs: '', indexes: [0] },
    { outputs: 'big', indexes: [1, 3] },
    { outputs: 'big and the sink', indexes: [2] },
  ]);
});

test('white space is not a change, and a missing field is named', () => {
  const [before, after] = ['{"a": [1, 2], "card": 7}', '{"a":[1,2]}'];
  expect([changedFields(after, before), removedFields(before, after)]).toEqual([[], ['card']]);
});
