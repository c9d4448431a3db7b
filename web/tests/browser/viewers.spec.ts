// The Subscribers page, and the costs that Explain shows.
import { expect, expectAccessible, test } from './harness';

const OWN_ROWS = 'SELECT * FROM orders WHERE shop = ? EMIT CHANGES';
const OWN_SUMS = 'SELECT day, SUM(total) AS total FROM sales WHERE shop = ? GROUP BY day EMIT CHANGES';
const OWN_COUNT = 'LIVE SELECT COUNT(*) FROM orders WHERE shop = ?';

test('the page shows who watches what, and how a costly query becomes cheap', async ({ page, broker }) => {
  const sql = `CREATE STREAM sales (shop INT, day INT, total INT); INSERT INTO sales VALUES (7, 1, 5);
    CREATE TABLE orders (id STRING PRIMARY KEY, shop INT); INSERT INTO orders VALUES ('a', 7)`;
  await broker.request('POST', '/v1/sql', { sql }, { Accept: 'application/json' });
  await page.goto('/ui/viewers');
  await expect(page.getByText('No queries are running')).toBeVisible();

  const leave = new AbortController();
  const responses: Response[] = [];
  for (const [text, shop] of [
    [OWN_ROWS, 7],
    [OWN_ROWS, 7],
    [OWN_ROWS, 8],
    [OWN_SUMS, 7],
    [OWN_COUNT, 7],
  ] as const) {
    const query = new URLSearchParams({ sql: text, params: `[${shop}]` });
    responses.push(await fetch(`${broker.url}/v1/sql?${query}`, { signal: leave.signal }));
  }
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(`${responses.length} subscribers`);
  const cells = page.getByRole('row').filter({ hasText: OWN_ROWS }).getByRole('cell');
  await expect(cells).toContainText(['orders', 'anonymous', /routed\s*shared\s*indexed/, '3', '2']);
  await expect(page.getByRole('row').filter({ hasText: OWN_COUNT })).toContainText(
    /after a write:[^]*1 version/,
  );
  await expectAccessible(page);
  await page.getByRole('button', { name: 'Make it cheap' }).click();
  await expect(page.getByRole('dialog')).toContainText(/CREATE TABLE sales_by_shop AS .* GROUP BY shop, day/);
  leave.abort();

  await page.goto(`/ui/sql?${new URLSearchParams({ sql: OWN_ROWS.replace('?', '7') })}`);
  await page.getByRole('button', { name: 'Explain' }).click();
  const costs = page.getByRole('list', { name: 'Cost' }).getByRole('listitem');
  await expect(costs).toHaveText([/^routed:/, /^indexed: an index of shop/, /^shared:/]);
});
