// The example shop with its own server, and what else a page does with a ticket that names queries and writes.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test as base, type Broker } from './harness';
import { ROOT } from './harness/broker';
import { createToken } from './harness/logins';

const SHOP = join(ROOT, 'web/examples/shop');

const test = base.extend<{ shop: string }>({
  serve: '--auth=on',
  shop: async ({ broker }, use) => {
    await runSql(broker, readFileSync(join(SHOP, 'shop.sql'), 'utf8'));
    await createToken(broker, 'shop', 'produce', 'shop_clicks');
    const { token } = await createToken(broker, 'shop', 'consume', 'shop_');
    const env = { LEVADA_URL: broker.url, LEVADA_TOKEN: token, PORT: '0' };
    const server = spawn(process.execPath, [join(SHOP, 'server.js')], { env });
    const [address] = (await once(server.stdout, 'data')) as [Buffer];
    await use(address.toString().trim());
    server.kill();
  },
  otherOrigins: ({ shop }, use) => use([shop]),
});

async function runSql(broker: Broker, sql: string): Promise<string> {
  return JSON.stringify(await broker.request('POST', '/v1/sql', { sql }, { Accept: 'application/json' }));
}

async function readClicks(broker: Broker): Promise<string[]> {
  type Page = { records: { key: string; value: { product: string } }[] };
  const { records } = await broker.request<Page>('GET', '/v1/topics/shop_clicks/records?from=earliest');
  return records.map(({ key, value }) => `${key}: ${value.product}`).sort();
}

test('two customers see only their own live orders, and write clicks', async ({
  page,
  context,
  broker,
  shop,
}) => {
  const ana = page;
  const ben = await context.newPage();
  await ana.goto(`${shop}/?customer=ana`);
  await ben.goto(`${shop}/?customer=ben`);
  await expect(ana.locator('#orders li')).toHaveText(['o-1: figs, packed']);
  await expect(ben.locator('#orders li')).toHaveText(['o-2: kiwis, packed']);

  await runSql(
    broker,
    "INSERT INTO shop_orders VALUES ('o-1', 'ben', 'figs', 'a gift'), ('o-3', 'ana', 'plums', 'new')",
  );
  await expect(ana.locator('#orders li')).toHaveText(['o-3: plums, new']);
  await expect(ben.locator('#orders li')).toHaveText(['o-2: kiwis, packed', 'o-1: figs, a gift']);

  await ana.getByRole('button', { name: 'figs' }).click();
  await ben.getByRole('button', { name: 'plums' }).click();
  await expect.poll(() => readClicks(broker)).toEqual(['ana: figs', 'ben: plums']);

  await broker.stop();
  await ana.getByRole('button', { name: 'kiwis' }).click();
  await broker.start();
  await runSql(broker, "DELETE FROM shop_orders WHERE id = 'o-2'");
  await expect(ben.locator('#orders li')).toHaveText(['o-1: figs, a gift']);
  await expect.poll(() => readClicks(broker)).toEqual(['ana: figs', 'ana: kiwis', 'ben: plums']);
  await expect(ana.locator('#clicks li').last()).toHaveText('kiwis');
  await expect(ana.locator('#clicks')).not.toContainText('plums');
});

test('a page that closes sends the records that wait', async ({ page, broker, shop }) => {
  await page.goto(shop);
  await page.evaluate(async (url) => {
    const { produce } = await import(`${url}/client/levada.js`);
    const { ticket } = await (await fetch('/ticket?customer=ben')).json();
    const clicks = produce({ url, ticket, topic: 'shop_clicks', lingerMs: 3_600_000 });
    clicks.send({ product: 'first' });
    await clicks.flush();
    clicks.send({ product: 'last' });
  }, broker.url);
  await page.goto('about:blank');
  await expect.poll(() => readClicks(broker)).toEqual(['ben: first', 'ben: last']);
});

test('an EventSource runs a named query without a library', async ({ page, broker, shop }) => {
  await page.goto(shop);
  const line = await page.evaluate(async (url) => {
    const { ticket } = await (await fetch('/ticket?customer=ben')).json();
    const events = new EventSource(`${url}/v1/sql?${new URLSearchParams({ ticket, name: 'orders' })}`);
    return new Promise((resolve) => {
      events.onmessage = ({ data }) => JSON.parse(data).type === 'row' && resolve(JSON.parse(data));
    });
  }, broker.url);
  expect(line).toMatchObject({ row: { id: 'o-2', product: 'kiwis' } });
});
