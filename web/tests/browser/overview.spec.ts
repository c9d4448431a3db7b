// The first page, the frame around all pages, and the example page.
import { expect, expectAccessible, readFeed, test } from './harness';
import { numbered, openRecord } from './harness/records';

const FIRST_LOAD_BYTES_MAX = 250 * 1024;

test.describe('with the demo', () => {
  test.use({ serve: '--demo' });

  test('the first run shows a live map, and loads less than 250 KiB', async ({ page, broker }) => {
    await page.goto('/');
    const map = page.getByRole('img', { name: /^Map of \d{3} records/ });
    const before = await map.getAttribute('aria-label');
    // On a busy machine, the demo can need a long time to compile its modules before it continues.
    await broker.feed('earthquakes', { count: 1 });
    await expect(map).not.toHaveAttribute('aria-label', before ?? '');
    await expect(page.getByRole('list', { name: 'Newest records' }).getByRole('link')).toHaveCount(5);
    await expect(page.getByRole('list', { name: 'Next steps' }).getByRole('link')).toHaveCount(5);
    const bytes = await page.evaluate(async () => {
      await document.fonts.ready;
      const files = performance.getEntries().filter((entry) => entry instanceof PerformanceResourceTiming);
      return files
        .filter(({ name }) => !name.includes('/v1/'))
        .reduce((sum, file) => sum + file.encodedBodySize, 0);
    });
    console.log(`first load: ${Math.round(bytes / 1024)} KiB`);
    expect(bytes).toBeGreaterThan(0);
    expect(bytes).toBeLessThan(FIRST_LOAD_BYTES_MAX);
    await expectAccessible(page);
    await page.getByRole('link', { name: 'Show the data flow' }).click();
    await expect(page.getByRole('link', { name: /^topic earthquakes \d/ })).toBeVisible();
  });
});

test('the overview draws the flow and names the worst problem', async ({ page, broker }) => {
  await broker.feed('flights', { count: 20 });
  await broker.createTopic('copies');
  await broker.request('PUT', '/v1/processors/copy', {
    sources: [{ topic: 'flights', start: 'earliest' }],
    sink: { topic: 'copies' },
  });
  await page.goto('/');
  const title = page.getByRole('heading', { level: 1 });
  const flow = page.getByRole('group', { name: 'Data flow' });
  await expect(title).toHaveText('Everything is running');
  await expect(flow.getByRole('link')).toContainText(['flights', 'copy', 'copies']);

  await broker.request('POST', '/v1/processors/copy/pause');
  await expect(title).toHaveText('copy is paused. Everything else is running.');
  await broker.request('PUT', '/v1/groups/board/offsets', {
    offsets: [{ topic: 'flights', partition: 0, offset: 5 }],
  });
  await broker.request('POST', '/v1/groups/board/members', {
    topics: ['flights'],
    session_timeout_ms: 300_000,
  });
  await expect(title).toHaveText('board is stuck at partition 0. 1 more problem needs attention.');
  await expect(flow.getByRole('link', { name: 'board 15 waiting' })).toBeVisible();
  await expectAccessible(page);
});

test('with many topics, the pages that poll load a summary, and the overview finds the busy topic', async ({
  page,
  broker,
}) => {
  await Promise.all(Array.from({ length: 110 }, (_, index) => broker.createTopic(`idle-${index}`)));
  for (const name of ['z-busy', 'z-source', 'z-sink']) await broker.createTopic(name);
  const paths = new Set<string>();
  page.on('request', (request) => paths.add(new URL(request.url()).pathname));
  await page.goto('/?topic=z-sink');
  await expect(page.getByText('The broker has 113 topics')).toBeVisible();
  await expect(page.getByText('The flow leaves out 73 quieter nodes')).toBeVisible();
  await expect(page.getByLabel('Newest records in')).toHaveValue('z-sink');
  await expect(async () => {
    await broker.produce('z-busy', numbered(1));
    expect(await page.getByRole('link', { name: 'topic z-busy' }).count()).toBe(1);
  }).toPass({ intervals: [300] });
  await expect(page.getByRole('group', { name: 'Data flow' }).getByRole('link').first()).toContainText(
    'z-busy',
  );

  await broker.request('PUT', '/v1/processors/copy', {
    sources: [{ topic: 'z-source' }],
    sink: { topic: 'z-sink' },
  });
  await broker.request('POST', '/v1/processors/copy/pause');
  await expect(page.getByRole('link', { name: 'topic z-source' })).toBeVisible();

  await page.goto('/ui/topics?search=Z-S');
  await expect(page.getByRole('heading', { level: 1 })).toHaveText('113 topics');
  await expect(page.getByRole('row')).toContainText(['Topic', 'z-sink', 'z-source']);
  await page.goto('/ui/storage');
  await expect(page.getByText('These are the 100 largest of 113 topics.')).toBeVisible();
  await page.goto('/ui/dead-letters');
  await expect(page.getByText('No record has failed')).toBeVisible();
  expect(paths).not.toContain('/v1/topics');
});

test('on a phone, the menu leads to every page and to the manual', async ({ page }) => {
  await page.goto('/ui/topics');
  const links = page.getByRole('navigation', { name: 'Pages' }).locator('a.section');
  await expect(links.last()).toHaveText('API reference');
  const titles = await links.allInnerTexts();
  await page.setViewportSize({ width: 390, height: 844 });
  await page.getByRole('button', { name: 'More' }).click();
  const menu = page.getByRole('dialog', { name: 'All pages' });
  await expect(menu.getByRole('link')).toHaveText(titles);
  await expect(menu.getByRole('link', { name: 'Examples' })).toHaveAttribute('href', '/examples/');
  await menu.getByRole('link', { name: 'Manual' }).click();
  await expect(menu).toBeHidden();
  const settings = page.getByRole('link', { name: 'Settings', exact: true });
  await settings.click();
  await expect(page.getByRole('cell', { name: 'setting cleanup.policy' }).first()).toBeVisible();
  const table = page.getByRole('group', { name: 'Table' }).first();
  expect(await table.evaluate((sheet) => sheet.scrollWidth - sheet.clientWidth)).toBe(0);
  await page.goBack();
  await expect(settings).toBeInViewport();
  await page.getByRole('link', { name: 'The log', exact: true }).click();
  await expect(page.getByRole('article').getByRole('img').first()).not.toHaveJSProperty('naturalWidth', 0);
  await expectAccessible(page);
  await page.keyboard.press('Control+k');
  // A page and an action that match this letter have the same address.
  await page.getByRole('combobox').fill('q');
  await expect(page.getByRole('option', { name: /^Run a query/ })).toBeVisible();
  await page.getByRole('combobox').fill('sso');
  await expect(page.getByRole('option', { name: /^Security: authentication, SSO/ })).toBeVisible();
  await expect(page.getByRole('option', { name: /^Stream processors/ })).toBeHidden();
  await page.getByRole('combobox').fill('stated grace period');
  await page.getByRole('option', { name: /^A stated grace period/ }).click();
  const heading = page.getByRole('heading', { name: 'A stated grace period' });
  await expect(heading).toBeInViewport();
  const address = page.url();
  await page.goto('/ui/topics');
  await page.goto(address);
  await expect(heading).toBeInViewport();
});

test('the keyboard opens the search, a record and the shortcuts, and the theme is remembered', async ({
  page,
  broker,
}) => {
  await broker.produce('orders', numbered(3));
  await page.goto('/ui/nothing');
  await expect(page.getByRole('heading', { name: 'This page does not exist' })).toBeVisible();
  await page.keyboard.press('Control+k');
  await page.getByRole('combobox').fill('ord 0:1');
  await expect(page.getByRole('option')).toContainText('orders, partition 0, offset 1');
  await expectAccessible(page);
  await page.keyboard.press('Enter');
  await expect(openRecord(page)).toContainText('k1');
  await page.keyboard.press('?');
  await expect(page.getByRole('dialog', { name: 'Keyboard shortcuts' })).toBeVisible();
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: 'Switch to the dark theme' }).click();
  await page.reload();
  await expect(page.locator('html')).toHaveCSS('color-scheme', 'dark');
});

test('the example page follows a topic with the public module', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 1 });
  await page.goto('/examples/index.html');
  await expect(page.getByText('Newest: 81km WNW of Skagway')).toBeVisible();
  await broker.produce('earthquakes', [{ value_text: readFeed('earthquakes')[1] }]);
  await expect(page.getByText('Newest: 232km ENE of Raoul Island')).toBeVisible();
});
