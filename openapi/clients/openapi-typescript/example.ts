// What most programs do first, with openapi-typescript and openapi-fetch. How to generate `levada.ts`: ../README.md.
//
//     node example.js http://127.0.0.1:8080
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import createClient from 'openapi-fetch';
import type { components, paths } from './levada.js';

const baseUrl = process.argv[2];
// Without this header, SQL results are NDJSON, which openapi-fetch cannot parse.
const headers = { Accept: 'application/json, text/plain' };
const client = createClient<paths>({ baseUrl, headers });
const topic = `orders-${randomUUID()}`;
const params = { path: { topic } };

/** The data of an answer, or the broker's problem as an error. */
async function data<T>(answer: Promise<{ data?: T; error?: components['schemas']['Problem'] }>): Promise<T> {
  const { data, error } = await answer;
  if (error || data === undefined) throw new Error(error?.detail ?? 'an answer without a body');
  return data;
}

const config = { 'retention.ms': 604_800_000, 'cleanup.policy': 'compact' } as const;
await data(client.POST('/v1/topics', { body: { name: topic, config } }));

// Only what is named changes.
const change = { config: { 'min.compaction.lag.ms': 60_000 } };
const changed = await data(client.PATCH('/v1/topics/{topic}', { params, body: change }));
assert.deepEqual(changed.config, { ...config, ...change.config });
const reset = await data(client.PATCH('/v1/topics/{topic}', { params, body: { reset: ['min.compaction.lag.ms'] } }));
assert.deepEqual(reset.config, config);

const records: components['schemas']['ProduceRecord'][] = [
  { key: 'user-7', value: { n: 1 }, headers: [['trace', 'abc']] },
  { key: 'user-8', value_text: 'plain words' },
  { key: 'user-9', value: null },
];
const stored = await data(client.POST('/v1/topics/{topic}/records', { params, body: { records } }));
assert.deepEqual(stored.records.map((record) => record.offset), [0, 1, 2]);

// Bytes: openapi-fetch sends JSON unless it gets a serializer for the body.
const photo = await data(
  client.POST('/v1/topics/{topic}/raw', {
    params: { ...params, query: { key: 'photo' } },
    headers: { 'Content-Type': 'image/png' },
    body: '',
    bodySerializer: () => new Uint8Array([0x89, 0x50, 0x4e, 0x47]),
  }),
);
assert.equal(photo.offset, 3);

const page = await data(client.GET('/v1/topics/{topic}/records', { params: { ...params, query: { from: 'earliest' } } }));
assert.deepEqual(page.records.map((record) => record.value ?? record.value_text ?? record.value_base64), [
  { n: 1 },
  'plain words',
  undefined,
  'iVBORw==',
]);
assert.deepEqual(page.records[0]?.headers, [['trace', 'abc']]);

const group = 'billing';
const join = client.POST('/v1/groups/{group}/members', { params: { path: { group } }, body: { topics: [topic] } });
const member = { group, member: (await data(join)).member_id };
let [seen, cursor] = [0, ''];
while (seen < 4) {
  const query = { cursor, wait_ms: 5_000 };
  const read = client.GET('/v1/groups/{group}/members/{member}/records', { params: { path: member, query } });
  const { records, cursor: next } = await data(read);
  [seen, cursor] = [seen + records.length, next];
}
const commit = client.POST('/v1/groups/{group}/members/{member}/commit', { params: { path: member }, body: { cursor } });
assert.equal((await data(commit)).committed[0]?.offset, 4);

// A stream of events: the types know the usual answer, and `parseAs` hands over the body of any other.
const { data: events } = await client.GET('/v1/topics/{topic}/records', {
  params: { ...params, query: { from: 'earliest' } },
  headers: { Accept: 'text/event-stream' },
  parseAs: 'stream',
});
const reader = events?.pipeThrough(new TextDecoderStream()).getReader();
let text = '';
while (!text.includes('plain words')) text += (await reader?.read())?.value ?? assert.fail('the stream has ended');
await reader?.cancel();

/** The rows of a SQL result. A query that fails after it has started ends with a `problem` line instead of `end`. */
function rows({ lines }: components['schemas']['SqlResult']): unknown[] {
  assert.equal(lines.at(-1)?.type, 'end', JSON.stringify(lines));
  return lines.filter((line) => line.type === 'row').map((line) => line.row);
}

const stream = `rides_${randomUUID().replaceAll('-', '')}`;
const create = `CREATE STREAM ${stream} (city STRING, fare INT); INSERT INTO ${stream} VALUES ('Lisbon', 12), ('Porto', 7)`;
const created = await data(client.POST('/v1/sql', { body: { sql: create } }));
assert.deepEqual(created.lines.map((line) => line.type), ['done', 'done']);
const sql = `SELECT fare FROM ${stream} WHERE city = ?`;
assert.deepEqual(rows(await data(client.POST('/v1/sql', { body: { sql, params: ['Lisbon'] } }))), [{ fare: 12 }]);

// A query by name: the ticket contains the SQL, and its bearer supplies the parameter.
const queries = { fares: { sql, params: [null], page_params: [1] } };
const { ticket } = await data(client.POST('/v1/tickets', { body: { queries } }));
const bearer = createClient<paths>({ baseUrl, headers: { ...headers, Authorization: `Bearer ${ticket}` } });
const named = bearer.GET('/v1/sql', { params: { query: { name: 'fares', params: JSON.stringify(['Porto']) } } });
assert.deepEqual(rows(await data(named)), [{ fare: 7 }]);

const script = `import { partitioner } from 'levada';
export default partitioner({ partition: () => 0 });
`;
const { name: module, version } = await data(
  client.PUT('/v1/modules/{module}', {
    params: { path: { module: topic } },
    headers: { 'Content-Type': 'text/javascript' },
    body: script,
    bodySerializer: (body) => body,
  }),
);
const download = client.GET('/v1/modules/{module}/versions/{version}/wasm', {
  params: { path: { module, version } },
  parseAs: 'text',
});
assert.equal(await data(download), script);
console.log('ok');
