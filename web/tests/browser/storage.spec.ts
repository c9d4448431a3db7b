// The object store, in a directory: tiers, backups and tables.
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, expectAccessible, test } from './harness';

test.use({ serve: '--maintenance-interval-ms 200' });

test('a topic gets tiered storage, a table and a backup, and an outage shows its cause', async ({
  page,
  broker,
}) => {
  const main = page.getByRole('main');
  await broker.createTopic('clicks', 1, { 'remote.storage.enable': false });
  await broker.createTopic('orders', 1, { 'segment.bytes': 1024, 'local.retention.bytes': 0 });
  await broker.produce('orders', [{ value: { total: 1 }, key: 'k'.repeat(1024) }]);
  await broker.produce('orders', [{ value: { total: 2 } }, { value_text: 'no JSON' }]);

  await page.goto('/ui/storage');
  await expect(main).toContainText('levada serve --store-url');
  await page.getByRole('link', { name: 'orders' }).click();
  await page.getByRole('button', { name: 'Enable tiered storage' }).click();
  await expect(page.getByRole('row', { name: 'Partition 0' })).toContainText('offsets 0 to 0');

  await page.getByRole('link', { name: 'Settings', exact: true }).click();
  await page.getByLabel('iceberg.enable').fill('true');
  await page.getByLabel('iceberg.commit.ms').fill('10 ms');
  await page.getByLabel('iceberg.schema').fill('{"properties": {"total": {"type": "integer"}}}');
  await page.getByRole('button', { name: 'Save 3 changes' }).click();
  await expect(page.getByText('The settings are saved.')).toBeVisible();

  await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Storage' }).click();
  await expect(page.locator('h1')).toHaveText('1 of 2 topics is copied to object storage');
  await page.getByRole('button', { name: 'Back up' }).click();
  await expect(main).toContainText('The backup is in object storage.');
  await expect(main).toContainText('No backup has the records of clicks');
  await expect(page.getByRole('row', { name: 'orders 3 1 0 up to date' })).toBeVisible();
  await expect(page.getByRole('row', { name: /^orders .*B [\d.]+ KiB 0 B/ })).toBeVisible();
  await page.getByRole('link', { name: 'pyiceberg' }).click();
  await expect(main).toContainText(`RestCatalog("levada", uri="${broker.url}/iceberg")`);
  await expectAccessible(page);

  const folder = fileURLToPath((await broker.request<{ url: string }>('GET', '/v1/store')).url);
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  for (const name of names.filter((name) => name.endsWith('.parquet'))) rmSync(`${folder}/${name}`);
  await page.getByRole('button', { name: 'Check names and sizes' }).click();
  await expect(page.locator('h1')).toHaveText('Object storage has missing or damaged objects');
  await page.getByRole('button', { name: 'Repair from the disks' }).click();
  await expect(page.getByRole('row', { name: /^orders File of the table/ }).first()).toContainText(
    'not repaired',
  );
  await expectAccessible(page);

  renameSync(folder, `${folder}.away`);
  writeFileSync(folder, '');
  await page.goto('/');
  await expect(page.locator('h1')).toContainText('Object storage is unavailable');
  await page.getByRole('link', { name: 'See why' }).click();
  await expect(page.getByRole('alert').first()).toContainText(folder);
});

test('a topic is restored under another name, because its own name is taken', async ({ page, broker }) => {
  await broker.createTopic('orders', 1, { 'remote.storage.enable': true });
  await broker.produce('orders', [{ value_text: 'first order' }]);
  const { id } = await broker.request<{ id: string }>('POST', '/v1/store/backups');

  await page.goto('/ui/storage');
  await page.getByRole('button', { name: 'Restore a topic' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Topic', { exact: true }).fill('orders');
  await dialog.getByRole('button', { name: 'Restore topic' }).click();
  await expect(dialog).toContainText('restore the topic under another name');
  await expectAccessible(page);

  await dialog.getByLabel('New name').fill('orders-before');
  await dialog.getByRole('button', { name: 'Restore topic' }).click();
  await expect(dialog).toContainText(id);
  await dialog.getByRole('link', { name: 'Open the topic' }).click();
  await expect(page.getByRole('main')).toContainText('first order');
});
