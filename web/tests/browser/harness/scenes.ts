// Modules, members and processors for the tests and the screenshots.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readFeed, ROOT, type Broker } from './broker';

/** Two versions of the example `strong-quakes`. `npm run modules` builds them. */
export const FIRST_VERSION = join(ROOT, 'target/wasm32-unknown-unknown/module/strong_quakes.wasm');
export const SECOND_VERSION = join(ROOT, 'target/wasm32-unknown-unknown/module/examples/rounded.wasm');

/** A stateful module that does what each record says. */
export const SCRIPTED = join(ROOT, 'target/wasm32-unknown-unknown/module/examples/scripted.wasm');

export const HOUR_MS = 3_600_000;

export interface Quake {
  id: string;
  network: string;
  time: number;
  magnitude: number;
  kind: string;
}

export const QUAKES = readFeed('earthquakes').map((line) => JSON.parse(line) as Quake);

/** Earthquakes per network and six hours. */
export const BY_NETWORK = {
  sources: [{ topic: 'earthquakes' }],
  timestamp: { json: '/time' },
  steps: [{ filter: { json: '/kind', equals: 'earthquake' } }],
  group_by: { json: '/network' },
  window: { tumbling: { size_ms: 6 * HOUR_MS, grace_ms: 24 * HOUR_MS } },
  aggregate: { count: {} },
  late: { topic: 'quakes.late' },
  sink: { topic: 'quakes.by-network' },
};

export async function startByNetwork(broker: Broker, changes = {}): Promise<void> {
  await broker.createTopic(BY_NETWORK.late.topic);
  await broker.createTopic(BY_NETWORK.sink.topic);
  await broker.request('PUT', '/v1/processors/by-network', { ...BY_NETWORK, ...changes });
}

/** Uploads an example that `npm run modules` builds. */
export async function uploadExample(broker: Broker, example: string, name = example): Promise<void> {
  const path = join(ROOT, `target/wasm32-unknown-unknown/module/${example.replaceAll('-', '_')}.wasm`);
  await broker.request('PUT', `/v1/modules/${name}`, readFileSync(path));
}

export const START_MS = Date.parse('2026-01-01T12:00Z');

/** Matches orders with their payments. */
export const SAGA = {
  sources: [
    { topic: 'shop.orders', name: 'orders', group_by: { json: '/id' } },
    { topic: 'bank', name: 'payments', group_by: { json: '/order' }, timestamp: { json: '/at' } },
  ],
  stateful: {
    module: 'order-saga',
    config: { timeout_ms: HOUR_MS / 2 },
    ttl_ms: 24 * HOUR_MS,
    outputs: { problems: { topic: 'unpaid' } },
  },
  sink: { topic: 'paid' },
};

/** The module and the sources of `SAGA`: A-1 is paid, A-2 is not, and B-7 is a payment without an order. */
export async function prepareOrders(broker: Broker): Promise<void> {
  await uploadExample(broker, 'order-saga');
  await broker.produce(
    'shop.orders',
    ['A-1', 'A-2'].map((id) => ({ value: { id }, timestamp: START_MS })),
  );
  await broker.produce(
    'bank',
    ['A-1', 'B-7'].map((order) => ({ value: { order, at: START_MS + 60_000 } })),
  );
}

/** Joins a group with a member that stays for the whole test, and returns the member's path. */
export async function joinGroup(broker: Broker, group: string, name: string, topic: string): Promise<string> {
  const members = `/v1/groups/${encodeURIComponent(group)}/members`;
  const body = {
    topics: [topic],
    instance_id: name,
    session_timeout_ms: 600_000,
    max_poll_interval_ms: 600_000,
  };
  return `${members}/${(await broker.request<{ member_id: string }>('POST', members, body)).member_id}`;
}

/** Fetches the next records of a member, and commits them. */
export async function consume(broker: Broker, member: string, count: number, waitMs = 30_000) {
  const fetched = await broker.request<{
    cursor: string;
    records: { topic: string; partition: number; offset: number; value: unknown }[];
  }>('GET', `${member}/records?max_records=${count}&wait_ms=${waitMs}`);
  if (fetched.records.length > 0)
    await broker.request('POST', `${member}/commit`, { cursor: fetched.cursor });
  return fetched.records;
}

/** Writes a record in a transaction that stays open. */
export async function openTransaction(broker: Broker, id: string, topic: string): Promise<void> {
  const producer = await broker.request('POST', '/v1/producers', {
    transactional_id: id,
    timeout_ms: 600_000,
  });
  const { transaction } = await broker.request<{ transaction: string }>('POST', '/v1/transactions', producer);
  await broker.request(
    'POST',
    `/v1/topics/${topic}/records`,
    { records: [{ value: 1 }] },
    { Transaction: transaction },
  );
}
