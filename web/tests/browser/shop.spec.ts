// The example shop with its own server.
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test as base } from './harness';
import { runExample } from './harness/examples';

const test = base.extend<{ shop: string }>({
  serve: '--auth=on',
  shop: ({ broker }, use) => runExample(broker, 'shop', use),
  otherOrigins: ({ shop }, use) => use([shop]),
});

async function expectOrders(page: Page, ...ids: number[]) {
  await expect(page.locator('td:first-child')).toHaveText(ids.map(String));
}

test('each seller sees only their own rows, over a filter, pages, a reload and a restart', async ({
  page: ana,
  context,
  broker,
  shop,
}) => {
  const opened: string[] = [];
  ana.on('request', (request) => request.url().includes('/ticket') && opened.push('ticket'));
  ana.on('websocket', () => opened.push('socket'));
  const ben = await context.newPage();
  await ana.goto(`${shop}/?shop=ana`);
  await ben.goto(`${shop}/?shop=ben`);
  await expectOrders(ana, 8, 7, 6, 5, 4);
  await expect(ben.locator('td')).toHaveText(['2', 'kiwis', 'packed', '€4.20']);

  for (const name of ['/figs', '/plums', '/plums']) await ana.getByRole('button', { name }).click();
  await broker.runSql("INSERT INTO shop_orders VALUES (7, 'ben', 2, 'new', 16.80)");
  await expect(ana.locator('#pages li')).toHaveText(['/plums 2', '/figs 1']);
  await expect(ana.locator('#visitors, #revenue')).toHaveText(['1', '€63.85']);
  await expect(ben.locator('#visitors, #revenue')).toHaveText(['0', '€21.00']);
  await expectOrders(ana, 8, 6, 5, 4, 3);
  await ana.getByRole('button', { name: 'Older' }).click();
  await expectOrders(ana, 1);
  await ana.getByLabel('shipped').uncheck();
  await expectOrders(ana, 8, 6, 5);
  expect(opened).toEqual(['ticket', 'socket']);
  await expectAccessible(ana);
  await ana.setViewportSize({ width: 390, height: 844 });
  const [newer, older] = await Promise.all(['#newer', '#older'].map((id) => ana.locator(id).boundingBox()));
  expect(newer?.y).toBe(older?.y);

  await ana.reload();
  await expectOrders(ana, 8, 6, 5);
  await expect(ana.locator('#pages li')).toHaveText(['/plums 2', '/figs 1']);

  await broker.stop();
  await expect(ana.getByRole('status')).toHaveText('Connecting');
  await ana.getByRole('button', { name: '/kiwis' }).click();
  await broker.start();
  await expect(ana.locator('#pages li')).toHaveText(['/plums 2', '/figs 1', '/kiwis 1']);
  await broker.runSql("DELETE FROM shop_orders WHERE id = 2; INSERT INTO shop_products VALUES (2, 'limes')");
  await expect(ben.locator('td')).toHaveText(['7', 'limes', 'new', '€16.80']);
  await expect(ana.getByRole('status')).toHaveText('Live');
  expect(opened.filter((what) => what === 'ticket')).toHaveLength(2);
});

test('a hit leaves the tiles when it is 15 minutes old, without a write', async ({ page, broker, shop }) => {
  await page.goto(shop);
  await expect(page.getByRole('slider')).toHaveAttribute('aria-valuemax', '14');
  await expect(page.locator('#minutes li')).toHaveText(['hits 0']);
  // On a busy machine, a hit can be too old before the page shows it. The next one then has more time.
  let timeout = 1500;
  await expect(async () => {
    timeout *= 2;
    const timestamp = Date.now() - 15 * 60_000 + timeout;
    await broker.produce('shop_hits', [{ key: 'ana', value: { visitor: 'v', page: '/old' }, timestamp }]);
    await expect(page.locator('#visitors, #pages li')).toHaveText(['1', '/old 1'], { timeout });
  }).toPass({ timeout: 100_000 });
  await expect(page.locator('#visitors, #pages li')).toHaveText(['0']);
});
