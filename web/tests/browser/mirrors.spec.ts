// Mirrors, without PostgreSQL. .ci/postgres tests the broker's side with real servers.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { expect, expectAccessible, test } from './harness';
import { copyingMirror, showMirror, table, UNBOUNDED_WAL } from './harness/mirrors';

test.use({ serve: '--mirror-allow 127.0.0.1' });

test('the form says why a database is refused, and never shows the password', async ({ page }) => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  try {
    await page.goto('/ui/mirrors');
    await expect(page.getByText('No mirrors yet')).toBeVisible();
    await page.getByRole('link', { name: 'Create a mirror' }).click();
    await page.getByLabel('Name').fill('shop');
    const create = page.getByRole('button', { name: 'Create mirror' });
    await page.getByLabel('Database URL').fill('mysql://app:hunter2@db/shop');
    await create.click();
    await expect(page.getByRole('alert')).toContainText('postgres');

    await page.getByLabel('Database URL').fill(`postgresql://app:hunter2@127.0.0.1:${port}/shop`);
    await create.click();
    await expect(page.getByRole('list', { name: 'Findings' })).toContainText('Problem');
    await expect(page.getByRole('alert')).toContainText('Nothing was saved');
    await expect(page.getByText('hunter2')).toHaveCount(0);
  } finally {
    server.close();
  }
});

test('a mirror shows its copy, its findings and its tables, also in the overview', async ({
  page,
  broker,
}) => {
  const mirror = copyingMirror();
  await showMirror(page, mirror);
  await broker.createTopic('orders');
  await page.goto('/ui/mirrors');
  await expect(page.getByRole('row', { name: 'shop' })).toContainText('db.example.com/shop');
  await page.getByRole('link', { name: 'shop' }).click();
  await expect(page.locator('h1')).toHaveText('shop is copying its tables');
  await expect(page.getByRole('region', { name: 'Copy' })).toContainText('620,000 of about 1,000,000 rows');
  await expect(page.getByRole('list', { name: 'Findings' })).toContainText('ALTER SYSTEM SET');
  await expectAccessible(page);

  const tables = [
    table('orders', 'ready', 9),
    table('notes', 'failed', null, '<b>notes</b> has no primary key'),
  ];
  mirror.status = { ...mirror.status, state: 'following', copy: null, lag_ms: 40, tables };
  await expect(page.locator('h1')).toHaveText('shop cannot mirror notes');
  await expect(page.locator('tbody tr').first()).toContainText('<b>notes</b> has no primary key');

  await page.goto('/');
  await expect(page.locator('h1')).toContainText('shop cannot mirror notes');
  await page.getByRole('link', { name: 'mirror shop 1 failed table' }).click();

  const sent: unknown[] = [];
  await page.route('**/v1/mirrors/shop', (route) => {
    if (route.request().method() === 'GET') return route.fallback();
    sent.push(route.request().postDataJSON());
    return route.fulfill({ json: { ...mirror, findings: [UNBOUNDED_WAL] } });
  });
  await page.getByRole('link', { name: 'Edit' }).click();
  await page.getByLabel('Publication').fill('live');
  await page.getByRole('button', { name: 'Save mirror' }).click();
  await expect(page.getByRole('dialog')).toBeHidden();
  expect(sent).toEqual([{ url: mirror.document.url, publication: 'live' }]);

  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByLabel('to confirm').fill('shop');
  await page.getByRole('button', { name: 'Delete mirror' }).click();
  await expect(page.getByRole('dialog', { name: 'The mirror shop is deleted' })).toContainText(
    'ALTER SYSTEM',
  );
});
