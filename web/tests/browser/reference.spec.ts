// The API reference at /docs, and the look of the example pages, which share its frame.
import { expect, expectAccessible, test } from './harness';

test('the API reference starts closed, filters, and sends a request', async ({ page, broker }) => {
  await page.goto('/docs/');
  const { tags } = (await (await page.request.get('/openapi.json')).json()) as { tags: { name: string }[] };
  await expect(page.locator('.opblock-tag > a')).toHaveText(tags.map(({ name }) => name));
  await expect(page.locator('.opblock, .json-schema-2020-12')).toHaveCount(0);
  await expect(page.getByRole('link', { name: 'Dashboard' })).toHaveAttribute('href', '/');

  const filter = page.getByRole('searchbox');
  await filter.fill('PutInlet');
  await expect(page.locator('.json-schema-2020-12__title')).toHaveText(['PutInlet']);
  await filter.fill('invalid-json');
  await expect(page.getByRole('cell', { name: 'invalid-json', exact: true })).toBeVisible();

  await broker.feed('earthquakes', { count: 1 });
  await filter.fill('get /v1/topic-summary');
  await page.locator('.opblock-summary-control').click();
  await page.getByRole('button', { name: 'Try it out' }).click();
  await page.getByRole('button', { name: 'Execute' }).click();
  await expect(page.locator('.live-responses-table')).toContainText('earthquakes');

  await page.setViewportSize({ width: 390, height: 900 });
  await page.emulateMedia({ colorScheme: 'dark' });
  await expect(page.locator('html')).toHaveCSS('color-scheme', 'dark');
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(390);
});

test('the example pages are accessible and fit a phone', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 100 });
  for (const file of ['index.html', 'sql.html']) {
    await page.goto(`/examples/${file}`);
    await expect(page.locator('figcaption')).toHaveText(/^(Newest|Total)/);
    await expectAccessible(page);
  }
});
