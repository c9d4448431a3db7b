// The record table: live, paused, filtered, and at any position.
import { readFileSync } from 'node:fs';
import { expect, expectAccessible, readFeed, test } from './harness';
import { addFilter, numbered, openRecord, recordRows } from './harness/records';
import { FIRST_VERSION } from './harness/scenes';

test('a pause keeps the rows and counts every waiting record, also across a restart', async ({
  page,
  broker,
}) => {
  await broker.createTopic('t');
  await page.goto('/ui/topics/t');
  await expect(page.getByText('No records in t yet')).toBeVisible();
  await broker.produce('t', numbered(2));
  await expect(recordRows(page)).toContainText(['k1', 'k0']);
  await page.getByRole('grid').press('Space');
  await broker.produce('t', numbered(3, 2));
  await expect(page.getByText('Paused. 3 new records are waiting')).toBeVisible();

  await broker.stop();
  await expect(page.getByRole('banner')).toContainText('The broker does not respond');
  await broker.start();
  await broker.produce('t', numbered(6000, 5));
  await expect(page.getByText('6,003 new records are waiting')).toBeVisible();
  await expect(page.getByRole('banner')).toContainText('in/s');
  await expect(recordRows(page)).toHaveCount(2);
  await page.getByRole('button', { name: 'Resume' }).click();
  await expect(recordRows(page).first()).toContainText('k6004');
  await expect(page.getByText('1,005 earlier ones have left the table')).toBeVisible();

  await page.getByRole('grid').press('End');
  await page.keyboard.press('ArrowUp');
  await expect(openRecord(page)).toContainText('offset 1,006');
  await expect(page.getByRole('row', { selected: true })).toBeInViewport();
  await page.goBack();
  await expect(openRecord(page)).toBeHidden();
});

test('the table jumps to the start, a time, an offset, a brushed range and the end', async ({
  page,
  broker,
}) => {
  const minute = 60_000;
  const start = (Math.floor(Date.now() / minute) - 600) * minute;
  await broker.createTopic('t', 2);
  await broker.produce(
    't',
    numbered(600).map((record, n) => ({ ...record, partition: n % 2, timestamp: start + n * minute })),
  );
  await page.goto('/ui/topics/t');
  await page.getByRole('button', { name: 'Start', exact: true }).click();
  await expect(recordRows(page)).toContainText(['k0', 'k1', 'k2', 'k3']);
  await page.getByRole('button', { name: 'Read more' }).click();
  await expect(page.getByText('600 records, oldest first. The whole range was read.')).toBeVisible();

  await page.getByRole('button', { name: 'Offset or time' }).click();
  await page
    .getByLabel('Time', { exact: true })
    .fill(new Date(start + 77 * minute).toISOString().slice(0, 16));
  await page.getByRole('button', { name: 'Go to time' }).click();
  await expect(recordRows(page).first()).toContainText('k77');

  await page.getByRole('button', { name: 'Offset or time' }).click();
  await page.getByLabel('Offset', { exact: true }).fill('100');
  await page.getByRole('button', { name: 'Go to offset' }).click();
  await recordRows(page).filter({ hasText: 'k202' }).click();
  await page.reload();
  await expect(openRecord(page)).toContainText('Partition 0, offset 101');

  const timeline = page.getByRole('group', { name: 'Timeline' });
  await timeline.dragTo(timeline, { sourcePosition: { x: 300, y: 50 }, targetPosition: { x: 500, y: 50 } });
  await expect(page).toHaveURL(/start=\d+&end=\d+/);
  const [from = 0, to = 0] = [...new URL(page.url()).searchParams.values()].map(Number);
  await expect(page.getByText(`${(to - from) / minute} records, oldest first`)).toBeVisible();
  await expect(recordRows(page).first()).toContainText(`k${(from - start) / minute}`);
  await page.getByRole('slider', { name: 'Range end' }).press('End');
  await expect(page.getByRole('button', { name: 'Live' })).toHaveAttribute('aria-pressed', 'true');
  await expect(recordRows(page).first()).toContainText('k599');
});

test('a search shows its progress, can be cancelled, and continues', async ({ page, broker }) => {
  await broker.produce('t', numbered(4000));
  // The second read gets no response, like one of a slow disk.
  const held = new Promise((resolve) => void page.route(/records\?offset=3000/, resolve, { times: 1 }));
  await page.goto('/ui/topics/t');
  await addFilter(page, 'key:999');
  await page.getByRole('button', { name: 'Search from the start' }).click();
  await held;
  await expect(page.getByText('Read 3,000 of 4,000 offsets')).toBeVisible();
  await page.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('button', { name: 'Read more' }).click();
  await expect(recordRows(page)).toHaveText([/k999/, /k1999/, /k2999/, /k3999/]);
});

test('a module filters at the broker, and the matches are exported', async ({ page, broker }) => {
  const strong = readFeed('earthquakes').filter(
    (line) => (JSON.parse(line) as { magnitude: number }).magnitude >= 5,
  );
  await broker.feed('earthquakes');
  await page.goto('/ui/topics/earthquakes');
  await addFilter(page, 'module:strong-quakes {"at_least": 5}');
  await expect(page.getByRole('alert')).toContainText('strong-quakes');
  await broker.request('PUT', '/v1/modules/strong-quakes', readFileSync(FIRST_VERSION));
  await page.getByRole('button', { name: 'Live' }).click();
  await expect(
    page.getByText(`${strong.length} of the last 1,707 records match. The broker dropped`),
  ).toBeVisible();
  await page.getByRole('button', { name: 'Search from the start' }).click();
  await expect(page.getByText(`${strong.length} records match, oldest first. The whole range`)).toBeVisible();

  const files = [];
  for (const format of ['NDJSON', 'CSV']) {
    await page.getByRole('button', { name: 'Export' }).click();
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('button', { name: format }).click(),
    ]);
    files.push(
      readFileSync(await download.path(), 'utf8')
        .trimEnd()
        .split('\n'),
    );
  }
  expect(files[0]?.map((line) => (JSON.parse(line) as { value_text: string }).value_text)).toEqual(strong);
  expect(files[1]).toHaveLength(strong.length + 1);
  await recordRows(page).first().click();
  await expectAccessible(page);

  await page.goto('/ui/topics/earthquakes');
  await page.getByLabel('Filter with a module').selectOption('strong-quakes');
  await expect(page.getByRole('searchbox')).toHaveValue('module:strong-quakes {"at_least":0}');
});
