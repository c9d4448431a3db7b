// Makes the pictures in web/screenshots: every screen, light and dark, of a real broker with the real feeds.
// SCREENSHOT_WIDTH and SCREENSHOT_FOLDER make other sets, to review a change.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from '@playwright/test';
import type { Store } from '../../src/api/store';
import { Broker, expect, readFeed, test } from '../browser/harness';
import { bearer, ROOT } from '../browser/harness/broker';
import { createToken, logIn } from '../browser/harness/logins';
import { copyingMirror, showMirror } from '../browser/harness/mirrors';
import {
  consume,
  FIRST_VERSION,
  HOUR_MS,
  joinGroup,
  openTransaction,
  prepareOrders,
  QUAKES,
  SAGA,
  SECOND_VERSION,
  START_MS,
  startByNetwork,
  uploadExample,
  type Quake,
} from '../browser/harness/scenes';

const FOLDER = process.env.SCREENSHOT_FOLDER ?? join(ROOT, 'web/screenshots');
const WIDTH = Number(process.env.SCREENSHOT_WIDTH ?? 1440);

/** The name of the file, the address, and a text that shows that the page is complete. */
const SCREENS = [
  ['processor', '/ui/processors/by-network?key="ci"&window=1517853600000', 'made this value'],
  ['processor-form', '/ui/processors/by-network?edit=1', '"tumbling"'],
  ['modules', '/ui/modules?tab=templates', 'cargo build'],
  ['module', '/ui/modules/strong-quakes?from=earliest&config={"at_least":2}', 'newly dropped'],
  ['dead-letters', '/ui/dead-letters', 'By error'],
  ['transactions', '/ui/transactions', 'blocks readers of'],
  ['produce', '/ui/produce?topic=earthquakes&record=0:1', 'magnitude'],
  ['processors', '/ui/processors', 'by-network'],
  ['topics', '/ui/topics', 'quakes.by-network'],
  ['topic', '/ui/topics/flights?record=0:100', 'Copy value'],
  ['groups', '/ui/groups', 'See why'],
  ['group', '/ui/groups/delay-board', 'What happens next'],
  ['overview', '/', 'is stuck'],
] as const;

test.use({ viewport: { width: WIDTH, height: WIDTH < 760 ? 1600 : 1060 } });

test.describe(() => {
  test.use({ serve: '--demo --demo-pace-ms 20' });
  test('first run, SQL and schemas', async ({ page, broker }) => {
    await expect(() => broker.request('GET', '/v1/topics/earthquakes/partitions/0/records/400')).toPass();
    await page.goto('/');
    await capture(page, 'first-run', 'km ');

    await expect(() => broker.request('GET', '/v1/processors/quakes_per_kind')).toPass();
    await page.goto('/ui/sql');
    await page.getByRole('link', { name: 'A join with a table, live' }).click();
    await page.getByRole('list', { name: 'Tables' }).getByRole('button', { name: 'networks' }).click();
    await page.getByRole('button', { name: 'Run' }).click();
    await capture(page, 'sql', 'Alaska Earthquake Center');

    await page.goto('/ui/topics/quakes-avro?tab=schemas');
    await capture(page, 'schemas', 'Compared with version 1');

    await page.goto('/ui/modules?new=1&topic=earthquakes&by=/network&time=/time&size=3600000');
    await page.getByRole('button', { name: 'aggregator' }).click();
    await capture(page, 'script', 'late records');
  });
});

test('a broker at work', async ({ page, broker }) => {
  await prepare(broker);
  const end = new AbortController();
  const traffic = runFlights(broker, end.signal);
  for (const [name, address, text] of SCREENS) {
    await page.goto(address);
    await capture(page, name, text);
  }
  end.abort();
  await traffic;
});

test('viewers', async ({ page, broker }) => {
  const sql = `CREATE TABLE orders (id STRING PRIMARY KEY, customer INT, status STRING);
    CREATE STREAM sales (shop INT, day DATE, total INT)`;
  await broker.request('POST', '/v1/sql', { sql }, { Accept: 'application/json' });
  const leave = new AbortController();
  const responses = [];
  for (const [sql, viewers] of [
    ['SELECT id, status FROM orders WHERE customer = ? EMIT CHANGES', 140],
    ['SELECT day, SUM(total) AS total FROM sales WHERE shop = ? GROUP BY day EMIT CHANGES', 6],
    ['SELECT shop, COUNT(*) AS sales FROM sales GROUP BY shop EMIT CHANGES', 25],
  ] as const) {
    for (let viewer = 0; viewer < viewers; viewer++) {
      const query = new URLSearchParams({ sql, params: sql.includes('?') ? `[${viewer}]` : '[]' });
      responses.push(await fetch(`${broker.url}/v1/sql?${query}`, { signal: leave.signal }));
    }
  }
  await page.goto('/ui/viewers');
  await capture(page, 'viewers', `${responses.length} subscribers`);
  leave.abort();
});

test('a stateful processor and a trial', async ({ page, broker }) => {
  await prepareOrders(broker);
  await broker.produce(
    'shop.orders',
    [3, 4, 5, 6, 7, 8].map((n) => ({ value: { id: `A-${n}` }, timestamp: START_MS + n * 97_000 })),
  );
  for (const topic of ['paid', 'unpaid']) await broker.createTopic(topic);
  await broker.request('PUT', '/v1/processors/saga', SAGA);
  await page.goto('/ui/processors/saga');
  await capture(page, 'stateful', 'after stream time');

  await uploadExample(broker, 'dedupe', 'order-saga');
  await broker.request('POST', '/v1/modules/order-saga/versions/2/activate?trial_ms=600000');
  await page.goto('/ui/modules/order-saga?version=2&tab=activity');
  await capture(page, 'trial', 'is on trial');
});

test('a queue and a worker by hand', async ({ page, broker }) => {
  await broker.createTopic('flights', 3);
  await broker.feed('flights', { count: 1200 });
  await broker.request('PUT', '/v1/queues/rebooking', { topic: 'flights' });
  const { records } = await broker.request<{ records: { receipt: string }[] }>(
    'POST',
    '/v1/queues/rebooking/receive',
    { max_records: 400, wait_ms: 30_000, lock_ms: HOUR_MS },
  );
  const receipts = records.map(({ receipt }) => receipt);
  await broker.request('POST', '/v1/queues/rebooking/acknowledge', {
    reject: receipts.slice(0, 3),
    release: receipts.slice(3, 20),
    delay_ms: HOUR_MS,
    accept: receipts.slice(84),
  });
  await page.goto('/ui/queues/rebooking?tab=worker');
  await page.getByRole('button', { name: 'Receive a record' }).click();
  await capture(page, 'queue', 'The lock ends in');
});

test('a mirror, whose state is from the test', async ({ page }) => {
  await showMirror(page, copyingMirror());
  await page.goto('/ui/mirrors/shop');
  await capture(page, 'mirror', 'It has read');
});

test('a cluster that has got a fourth node', async ({ page, broker }) => {
  const others = [2, 3, 4].map(() => new Broker(['--join', new URL(broker.url).host]));
  const end = new AbortController();
  try {
    for (const node of others.slice(0, 2)) await node.start();
    for (const topic of ['flights', 'flights.delayed']) {
      await broker.createTopic(topic, 6);
      for (let round = 0; round < 4; round += 1) await broker.feed('flights', { topic });
    }
    await others[2]?.start();
    const traffic = runFlights(broker, end.signal);
    await page.goto('/ui/server?rebalance=1');
    await page.getByLabel('Bytes a second').fill('64 KiB');
    await sleep(10_000);
    await capture(page, 'rebalance', 'The plan has');
    await page.getByRole('button', { name: 'Begin' }).click();
    await sleep(12_000);
    await capture(page, 'server', 'A rebalance runs');
    end.abort();
    await traffic;
  } finally {
    for (const node of others) await node.remove();
  }
});

test.describe(() => {
  test.use({ serve: '--maintenance-interval-ms 500' });
  test('a broker with an object store', async ({ page, broker }) => {
    await prepareStore(broker);
    await page.goto('/ui/storage');
    await capture(page, 'storage', 'Check what a restore would lose');
  });
});

test.describe(() => {
  test.use({ serve: '--auth=on' });
  test('a broker with a login', async ({ page, broker }) => {
    await prepareAccess(broker);
    await page.goto('/');
    await capture(page, 'login', 'requires authentication');
    await logIn(page, broker.readOperatorToken(), 'operator');
    for (const [name, text] of [
      ['tokens', 'expires in'],
      ['grants', 'that begin with'],
      ['quotas', 'Share of the limit'],
      ['audit', 'create token'],
    ] as const) {
      await page.goto(`/ui/${name}`);
      await capture(page, name, text);
    }
  });
});

async function prepareStore(broker: Broker) {
  const tier = { 'remote.storage.enable': true, 'segment.bytes': 2 ** 16 };
  const table = { 'iceberg.enable': true, 'iceberg.commit.ms': 500 };
  await broker.createTopic('flights', 3, { ...tier, ...table, 'local.retention.bytes': 2 ** 18 });
  await broker.createTopic('earthquakes', 1, { ...tier, ...table, 'local.retention.bytes': 0 });
  await broker.createTopic('invoices', 1, tier);
  await broker.createTopic('clicks');
  for (let round = 0; round < 3; round += 1) {
    for (const topic of ['flights', 'flights', 'invoices', 'clicks'])
      await broker.feed('flights', { topic, count: topic === 'flights' ? 3000 : 500 });
    await broker.feed('earthquakes');
    await broker.request('POST', '/v1/store/backups');
  }
  await expect(async () => {
    const { totals } = await broker.request<Store>('GET', '/v1/store');
    expect(totals.local_bytes).toBeLessThan(totals.store_bytes / 2);
  }).toPass();
  await broker.feed('flights', { topic: 'invoices', count: 300 });
}

async function prepareAccess(broker: Broker) {
  await broker.feed('earthquakes');
  await broker.feed('flights', { count: 2000 });
  for (const [principal, description, days, groups] of [
    ['station-anchorage', 'Sends the earthquakes of Alaska', 365, ['stations']],
    ['station-pasadena', 'Sends the earthquakes of California', 9, ['stations']],
    ['website', 'Makes the tickets of the live map', 90, []],
    ['prometheus', 'Reads the metrics', 365, []],
  ] as const)
    await broker.request('POST', '/v1/tokens', {
      principal,
      description,
      groups,
      lifetime_ms: days * 24 * HOUR_MS,
    });
  const { token } = await createToken(broker, 'delay-board', 'develop', 'flights');
  await broker.request('POST', '/v1/grants', {
    presets: [
      { to: 'group:stations', preset: 'produce', prefix: 'earthquakes' },
      { to: 'prometheus', preset: 'monitor', prefix: '' },
    ],
    grants: ['earthquakes', 'flights'].map((name) => ({
      to: 'website',
      resource: 'topic',
      pattern: 'literal',
      name,
      operations: ['read'],
    })),
  });
  await broker.request('PATCH', '/v1/quotas/everyone', { requests_per_second: 2000, connections: 100 });
  await broker.request('PATCH', '/v1/quotas/group:stations', {
    bytes_in_per_second: 2 ** 16,
    connections: 4,
  });
  await broker.request('PATCH', '/v1/quotas/website', {
    bytes_out_per_second: 2 ** 23,
    module_ms_per_second: 100,
  });
  const quotas = ['earthquakes', 'flights'].map((prefix) => ({ prefix, max_bytes: 2 ** 20 }));
  await broker.request('PATCH', '/v1/storage-quotas', { quotas });
  await broker.request('POST', '/v1/topics', { name: 'flights.delayed' }, bearer(token));
}

async function prepare(broker: Broker) {
  // The README shows this processor, so it must be healthy. In time order, no record is late.
  const quakes = QUAKES.toSorted((a, b) => a.time - b.time);
  await broker.produce(
    'earthquakes',
    quakes.map((value) => ({ key: value.id, value })),
  );
  await startByNetwork(broker, {
    window: { tumbling: { size_ms: 6 * HOUR_MS, grace_ms: 48 * HOUR_MS } },
  });
  for (const path of [FIRST_VERSION, SECOND_VERSION])
    await broker.request('PUT', '/v1/modules/strong-quakes', readFileSync(path));
  await broker.createTopic('flights', 3);
  await broker.createTopic('flights.delayed', 3);
  await broker.feed('flights', { count: 200 });
  await broker.request('PUT', '/v1/processors/delays', {
    sources: [{ topic: 'flights' }],
    steps: [{ filter: { json: '/delay_min', greater: 15 } }],
    sink: { topic: 'flights.delayed' },
  });
  await broker.createTopic('invoices');
  await openTransaction(broker, 'invoicing-1', 'invoices');

  const alerts = await joinGroup(broker, 'alerts', 'pager', 'earthquakes');
  for (const { topic, partition, offset, value } of await consume(broker, alerts, 2000)) {
    const { kind, magnitude } = value as Quake;
    const reason =
      kind === 'earthquake'
        ? magnitude < 0 && `the magnitude ${magnitude} is negative`
        : `unknown kind "${kind}"`;
    if (reason)
      await broker.request('POST', `${alerts}/reject`, { records: [{ topic, partition, offset }], reason });
  }
}

/** Replays the flights ten hours a second, while three members read them. One of them stops after a while. */
async function runFlights(broker: Broker, signal: AbortSignal) {
  const flights = readFeed('flights')
    .slice(200)
    .map((line) => JSON.parse(line) as { time: number; origin: string });
  const members = [
    await joinGroup(broker, 'archive', 'writer', 'flights'),
    await joinGroup(broker, 'delay-board', 'board-a', 'flights.delayed'),
    await joinGroup(broker, 'delay-board', 'board-b', 'flights.delayed'),
  ];
  for (let round = 0; !signal.aborted && flights[0]; round += 1) {
    const until = flights[0].time + 5 * HOUR_MS;
    const due = flights.splice(0, flights.filter(({ time }) => time < until).length);
    await broker.produce(
      'flights',
      due.map((value) => ({ key: value.origin, value })),
    );
    await sleep(500);
    for (const member of members.slice(0, round < 50 ? 3 : 2)) await consume(broker, member, 1000, 0);
  }
}

async function capture(page: Page, name: string, text: string) {
  // On a busy machine, compiling the interpreter for the first script takes minutes.
  await expect(page.getByRole('main')).toContainText(text, { timeout: 240_000 });
  // The plots need their first samples.
  await sleep(2000);
  mkdirSync(FOLDER, { recursive: true });
  // Playwright itself cannot write WebP, which is a third of the size of PNG.
  const session = await page.context().newCDPSession(page);
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    // The second frame from now has the new colours.
    await page.evaluate(async () => {
      await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
    });
    const { data } = await session.send('Page.captureScreenshot', { format: 'webp', quality: 82 });
    writeFileSync(join(FOLDER, `${name}-${colorScheme}.webp`), data, 'base64');
  }
  await session.detach();
}
