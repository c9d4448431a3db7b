// Files on the produce page: their forms, their errors, and their sizes.
import { gzipSync } from 'node:zlib';
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test, type Broker } from './harness';

const ORDERS = [{ id: 1, items: [{ sku: 'água' }] }, { id: null }];
const LINES = ORDERS.map((order) => JSON.stringify(order));

async function choose(page: Page, topic: string, name: string, content: string | Buffer) {
  await page.getByLabel('Topic').fill(topic);
  await page
    .getByLabel('Drop an NDJSON file')
    .setInputFiles({ name, mimeType: '', buffer: Buffer.from(content) });
  await expect(page.getByText(`${name},`)).toBeVisible();
}

function produce(page: Page) {
  return page.getByRole('button', { name: 'Produce the file' }).click();
}

async function read(broker: Broker, topic: string) {
  const path = `/v1/topics/${topic}/records?from=earliest&format=text&max_records=10000`;
  const { records } = await broker.request<{ records: { key?: string; value_text: string }[] }>('GET', path);
  return records.map(({ key, value_text }) => [key ?? null, value_text]);
}

test('each form of a file gives the same values and keys', async ({ page, broker }) => {
  const files = {
    'indented.json': JSON.stringify(ORDERS, null, 2),
    'by-lines.json': `[\n${LINES.join(',\n')}\n]\n`,
    'in-a-row.json': ORDERS.map((order) => JSON.stringify(order, null, 2)).join('\n'),
    'windows.ndjson': Buffer.from(`\uFEFF${LINES.join('\r\n')}\r\n`, 'utf16le'),
    'packed.ndjson.gz': gzipSync(`\uFEFF${LINES.join('\n')}`),
    'export.ndjson': gzipSync(
      LINES.map((value_text, offset) =>
        JSON.stringify({ partition: 7, offset, key: offset ? null : '1', value_text }),
      ).join('\n'),
    ),
  };
  await page.goto('/ui/produce');
  for (const [name, content] of Object.entries(files)) {
    await choose(page, name, name, content);
    if (name === 'indented.json') await page.getByLabel('Key field').fill('/id');
    await produce(page);
    await expect(page.getByText(`Stored 2 records in ${name}.`)).toBeVisible();
    expect(await read(broker, name), name).toEqual([
      ['1', LINES[0]],
      [null, LINES[1]],
    ]);
  }
});

test('an invalid array and an ambiguous table store nothing, and an option decides', async ({
  page,
  broker,
}) => {
  await broker.createTopic('t');
  await page.goto('/ui/produce');
  await choose(page, 't', 'nan.json', '[\n{"a":NaN},\n{"a":2}\n]');
  await produce(page);
  await expect(page.getByRole('alert')).toContainText(/Nothing was stored: line 2: .*NaN/);
  await page.getByLabel('Format').selectOption('json');
  await produce(page);
  await expect(page.getByRole('alert')).toContainText(/Nothing was stored: .*NaN/);

  await choose(page, 't', 'orders.csv', 'zip;amount\r\n007;1.234\r\n');
  await produce(page);
  await expect(page.getByRole('alert')).toContainText(
    /Nothing was stored: line 2: .*ambiguous; the option “decimal”/,
  );
  await expectAccessible(page);
  await page.getByLabel('Decimal mark').fill('comma');
  await produce(page);
  await expect(page.getByText('Stored 1 record in t.')).toBeVisible();
  expect(await read(broker, 't')).toEqual([[null, '{"zip":"007","amount":1234}']]);
});

test('a request that is stored in part is repeated with its key, and its results are counted', async ({
  page,
}) => {
  const problem = {
    code: 'partition-unavailable',
    status: 503,
    detail: 'partition 1 has no leader',
    retryable: true,
  };
  const records = [{ partition: 0, offset: 0, timestamp: 0 }, { problem }];
  const keys: (string | undefined)[] = [];
  await page.route('**/v1/topics/t/values?*', (route) => {
    keys.push(route.request().headers()['idempotency-key']);
    return route.fulfill({ status: 503, json: { ...problem, effect: 'partial', records } });
  });
  await page.goto('/ui/produce');
  await choose(page, 't', 'orders.ndjson', LINES.join('\n'));
  await produce(page);
  await expect(page.getByText('Stored 1 record in t. Rejected 1.')).toBeVisible();
  await expect(page.getByRole('list', { name: 'Rejected records' })).toContainText(/Value 2.*no leader/);
  expect(keys).toEqual(Array(4).fill(keys[0] ?? 'a key'));
});

test('a file with more values than a request is sent in parts, with the line numbers of the file', async ({
  page,
  broker,
}) => {
  const lines = Array.from({ length: 100_010 }, (_, index) => String(index));
  await page.goto('/ui/produce');
  await choose(page, 't', 'numbers.ndjson', lines.toSpliced(100_005, 0, 'NaN').join('\n'));
  await produce(page);
  await expect(page.getByText('Stored 100,010 records in t. Rejected 1.')).toBeVisible();
  await expect(page.getByRole('list', { name: 'Rejected records' })).toContainText(/Line 100006: .*NaN/);
  expect(await broker.request('GET', '/v1/topics/t/partitions/0/records/100009')).toMatchObject({
    value: 100_009,
  });
});
