import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ApiError, type Schemas } from '../../src/api/client';
import { assignmentOf, groupOf, withoutMember } from '../../src/pages/modules/script/assignments';
import { FUNCTIONS, suggest } from '../../src/pages/modules/script/completion';
import { sendDocument, writtenTopics } from '../../src/pages/modules/script/documents';
import { countKeys, placementOf } from '../../src/pages/modules/script/placement';
import { fieldsOf, findCategory } from '../../src/pages/modules/script/sample';
import { templatesFor } from '../../src/pages/modules/script/templates';
import type { StoredRecord } from '../../src/records/payload';

function topicOf(name: string, sizes: number[]) {
  const partitions = sizes.map((size, partition) => ({
    partition,
    log_start_offset: 0,
    last_stable_offset: size,
  }));
  return { name, partition_count: sizes.length, partitions } as Schemas['Topic'];
}

test('a record of a partitioner also counts for the unread ones of its partition', () => {
  const outputs = [
    { partition: 0, stored: { partition: 0, offset: 99, key: 'hot' } },
    { partition: 0, stored: { partition: 1, offset: 0, key: 'cold' } },
    { partition: 1, stored: { partition: 1, offset: 1 } },
  ];
  const placement = placementOf({ outputs, failed: [] }, topicOf('t', [100, 2]), true);
  expect(placement.partitions).toEqual([
    { partition: 0, today: 100, chosen: 101 },
    { partition: 1, today: 2, chosen: 1 },
  ]);
  expect(placement.keys[0]).toMatchObject({ key: 'hot', records: 100, moves: false });
  expect([countKeys(placement), placement.isEstimate]).toEqual([{ moved: 1, all: 2 }, true]);
});

test('a member that leaves takes its own topics along, and its other partitions move', () => {
  const [a0, b0] = ['a', 'b'].map((topic) => ({ topic, partition: 0 })) as [
    Schemas['GroupPartition'],
    Schemas['GroupPartition'],
  ];
  const real = {
    members: [
      { member_id: 'x', topics: ['a'], assignment: [] },
      { member_id: 'y', topics: ['a', 'b'], assignment: [a0, b0] },
    ],
    offsets: [{ ...a0, lag: 7 }],
  } as Schemas['GroupDescription'];
  const group = groupOf([topicOf('a', [10]), topicOf('b', [10])], 3, real);
  expect(group.topics.map(({ lags }) => lags)).toEqual([[7], []]);
  const [, leaving] = group.members;
  const rest = leaving ? withoutMember(group, leaving) : group;
  expect(rest.topics).toMatchObject([{ topic: 'a' }]);
  expect(assignmentOf([{ assignment: [a0] }], rest, group)).toMatchObject({
    moved: 1,
    shares: [{ name: 'x', lag: 7, partitions: [{ from: 'y' }] }],
  });
});

test('completion has the fields at each depth that a dot can reach', () => {
  const values = ['{"id":1,"two words":2,"user":null}', '{"user":{"name":"ana"}}', '[1]', 'text'];
  const fields = fieldsOf(values.map((value_text) => ({ value_text }) as StoredRecord));
  expect(suggest(['value'], 'transform', fields).map(({ label }) => label)).toEqual(['id', 'user']);
  expect(suggest(['record', 'value', 'user'], 'stateful', fields)).toEqual([
    { label: 'name', detail: '"ana"' },
  ]);
});

test('completion has each function of the SDK', () => {
  const types = readFileSync(new URL('../../../plugins/sdk-js/levada.d.ts', import.meta.url), 'utf8');
  const exported = Array.from(types.matchAll(/^export function (\w+)/gm), ([, name]) => name);
  expect(exported).toContain('murmur2');
  expect(Object.keys(FUNCTIONS)).toEqual(expect.arrayContaining(exported));
});

test.each([
  ['all differ', (index: number) => `k${index}`, '/home town'],
  ['are missing', () => undefined, '/home town'],
  ['repeat', (index: number) => `k${index % 3}`, undefined],
])('if the keys %s, the first examples choose their field accordingly', (_, keyAt, pointer) => {
  const records = Array.from({ length: 12 }, (_, index) => {
    const value = { id: `e${index}`, app: 'shop', count: index % 2, 'home town': `t${index % 3}` };
    return { key: keyAt(index), value_text: JSON.stringify(value) } as StoredRecord;
  });
  const category = findCategory(records, fieldsOf(records));
  expect(category?.pointer).toBe(pointer);
  expect(templatesFor(category).partitioner).toContain(pointer ? 'value?.["home town"]' : '{ key }');
});

test.each([
  ["({ emit: [{ to: 'a.b', value }] })", [], ['a.b']],
  ["({ emit: [{ to: kind === 'quake' ? 'strong' : 'weak' }] })", ['weak'], ['strong', 'weak']],
  ["({ emit: [{ to: 'by-' + value.kind }, { to: 'all' }] })", ['by-quake'], ['all', 'by-quake']],
])('the outputs of %s are those in the text and in the dry run', (script, outputs, expected) => {
  expect(Object.keys(writtenTopics('p', { world: 'transform', script, outputs }).outputs)).toEqual(expected);
});

test('only a cluster that rejects the format gets a document without it', async () => {
  function rejecting(pointer: string) {
    const problem = { errors: [{ pointer, detail: 'no' }] } as Schemas['Problem'];
    return (text: string) =>
      text.includes('format') ? Promise.reject(new ApiError('no', problem)) : Promise.resolve(text);
  }
  const document = '{"sink":{"topic":"t","format":"json"}}';
  expect(await sendDocument(document, rejecting('/sink/format'))).toBe('{"sink":{"topic":"t"}}');
  await expect(sendDocument(document, rejecting('/sink/topic'))).rejects.toThrow('no');
});
