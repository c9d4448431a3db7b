// The charts of the page SQL, and the lines that show one on a page of another origin.
import { runInNewContext } from 'node:vm';
import type { Page } from '@playwright/test';
import { expect, expectAccessible } from './harness';
import { createToken, logIn, testWithSite } from './harness/logins';

const TOTALS = "SELECT shop, SUM(n) AS sold FROM sales\nWHERE shop <> '</script>é' GROUP BY shop";

const test = testWithSite.extend({ serve: ({ site }, use) => use(`--allowed-origins ${site.url}`) });
const testWithLogin = testWithSite.extend({ serve: '--auth=on' });

function sale(shop: string, n: number, second = 0) {
  return { value: { shop, n }, timestamp: Date.UTC(2026, 0, 1, 12, 0, second) };
}

async function run(page: Page, sql: string) {
  await page.getByRole('textbox', { name: 'SQL' }).fill(sql);
  await page.keyboard.press('Control+Enter');
}

async function readEmbedding(page: Page, sql = TOTALS): Promise<string[]> {
  await run(page, sql);
  await page.getByRole('button', { name: 'Bars' }).click();
  await page.getByRole('button', { name: 'Show on your page' }).click();
  await expect(page.getByRole('dialog')).toContainText('chart.js');
  return page.getByRole('dialog').locator('pre').allInnerTexts();
}

test('each kind of chart follows its query, and the address keeps the choice', async ({ page, broker }) => {
  const sql = `CREATE TABLE stock (item STRING PRIMARY KEY, amount BIGINT);
    INSERT INTO stock VALUES ('figs', 1), ('kiwis', 2), ('<img src=x>', 9007199254740993);
    SELECT * FROM stock EMIT CHANGES`;
  await broker.createTopic('sales', 1, { 'retention.ms': -1 });
  await broker.produce('sales', [sale('a', 1), sale('b', 2), sale('a', 3, 10)]);
  await page.goto('/ui/sql');
  const figure = page.getByRole('figure');
  const items = figure.getByRole('listitem');
  await run(page, sql);
  await expect(items).toHaveText(['<img src=x> 9,007,199,254,740,993', 'kiwis 2', 'figs 1']);
  await broker.request(
    'POST',
    '/v1/sql',
    { sql: "INSERT INTO stock VALUES ('figs', 7); DELETE FROM stock WHERE item = 'kiwis'" },
    { Accept: 'application/json' },
  );
  await expect(items).toHaveText([/<img/, 'figs 7']);

  await run(page, 'LIVE SELECT COUNT(*) AS sales FROM sales');
  await expect(figure).toHaveText('sales3');
  await broker.produce('sales', [sale('b', 4, 20)]);
  await expect(figure).toHaveText('sales4');

  await run(
    page,
    'SELECT WINDOWSTART, shop, SUM(n) AS sold FROM sales WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY shop EMIT CHANGES',
  );
  await expect(items).toHaveText(['a 3', 'b 4']);
  // The shop b has no row for the second window.
  await expect(figure.locator('.line').first()).toHaveAttribute('d', /L/);
  await expect(figure.locator('.line').last()).not.toHaveAttribute('d', /L/);
  const time = page.getByRole('slider', { name: 'Time' });
  await time.press('Home');
  await expect(time).toHaveAttribute('aria-valuetext', '2026-01-01 12:00 UTC: a 1, b 2');
  await time.press('ArrowRight');
  await expect(items).toHaveText(['a 3', 'b –']);
  await expectAccessible(page);

  await page.getByRole('button', { name: 'Rows only' }).click();
  await expect(figure).toHaveCount(0);
  await page.getByRole('button', { name: 'Number' }).click();
  await page.reload();
  await page.getByRole('button', { name: 'Run' }).click();
  await expect(figure).toContainText(/4 b · 2026-01-01 12:00:20.*The newest of 4 rows/);
});

test('the copied lines show the chart on a page of another origin', async ({ page, broker, site }) => {
  await broker.produce('sales', [sale('a', 1), sale('</script>é', 9)]);
  await page.goto('/ui/sql');
  const [html] = await readEmbedding(page);
  await expect(page.getByRole('dialog')).toContainText('--allowed-origins');
  site.server.on('request', (_, response) => response.setHeader('Content-Type', 'text/html').end(html));
  await page.goto(site.url);
  await expect(page.getByRole('listitem')).toHaveText(['a 1']);
  await broker.produce('sales', [sale('b', 2)]);
  await expect(page.getByRole('listitem')).toHaveText(['b 2', 'a 1']);
  await broker.stop();
  await expect(page.getByRole('figure')).toContainText('no connection');
  await broker.start();
  await broker.request('DELETE', '/v1/topics/sales');
  await expect(page.getByRole('figure')).toContainText('Warning: no stream, table or topic sales');
});

testWithLogin(
  'with a login, the copied lines of the page and of its server show the chart',
  async ({ page, broker, site }) => {
    await broker.produce('sales', [sale('a', 1)]);
    const { id, token } = await createToken(broker, 'website', 'consume', 'sales');
    await page.goto('/ui/sql');
    await logIn(page, token, 'website');
    const [html, route = ''] = await readEmbedding(page, `LIVE ${TOTALS} HAVING shop = NULL OR SUM(n) > 0`);
    await expect(page.getByRole('dialog').getByRole('listitem')).toContainText('NULL');
    await expectAccessible(page);
    // The printed route runs as it is. These objects are the parts of Express that it uses.
    const app = {
      post: (path: string, _: unknown, handle: (request: object, response: object) => void) =>
        site.server.on('request', (request, response) => {
          if (request.url !== path) return response.setHeader('Content-Type', 'text/html').end(html);
          const status = (code: number) => ({
            json: (body: unknown) => response.writeHead(code).end(JSON.stringify(body)),
          });
          handle({ user: { id: 7 } }, { status });
        }),
    };
    runInNewContext(route, { app, fetch, requireUser: null, process: { env: { LEVADA_TOKEN: token } } });
    await page.goto(site.url);
    await expect(page.getByRole('listitem')).toHaveText(['a 1']);

    // A 401 would tell the page that its user has logged out.
    await broker.request('DELETE', `/v1/tokens/${id}`);
    expect((await page.request.post(`${site.url}/ticket`)).status()).toBe(502);
    await page.reload();
    await expect(page.getByRole('figure')).toContainText('the page has got no ticket');
  },
);
