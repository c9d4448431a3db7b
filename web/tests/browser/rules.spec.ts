// Rules from a topic in the form, in a dry run and on the page of a processor, with a real module.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, expectAccessible, test } from './harness';
import { SCRIPTED } from './harness/scenes';

test('a step gets a rules topic, a dry run tries other rules, and the page says why rules stop it', async ({
  page,
  broker,
}) => {
  const wasm = readFileSync(join(dirname(SCRIPTED), 'thresholds.wasm'));
  await broker.request('PUT', '/v1/modules/thresholds', wasm);
  await broker.createTopic('orders');
  await broker.createTopic('limits', 1, { 'cleanup.policy': 'compact' });
  await broker.produce('limits', [{ key: 'ana', value: { above: 10 } }]);
  await broker.produce(
    'orders',
    ['ana', 'ben'].map((customer) => ({ value: { customer, amount: 20 } })),
  );

  await page.goto('/ui/processors?new=1&source=orders&transform=thresholds');
  await page.getByLabel('Name', { exact: true }).fill('large');
  await page.getByLabel('Sink topic').fill('large');
  await page.getByLabel('Rules topic').fill('orders');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('Rules topic')).toHaveAttribute('aria-invalid', 'true');
  await page.getByLabel('Rules topic').fill('limits');
  await page.getByLabel('Dry run with changed rules').fill('{"limits":{"ben":{"above":10}}}');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('Rows').locator('th')).toHaveText(["Today's rules", 'Changed rules']);
  await expect(page.getByLabel('Rows').locator('tbody tr')).toHaveText([/No row.*ben/s]);
  await expectAccessible(page);

  await page.getByRole('button', { name: 'Create processor' }).click();
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText('rules in limits');
  await expect(page.getByRole('link', { name: 'limits', exact: true })).toBeVisible();
  await broker.produce('limits', [{ key: 'ben', value: {} }]);
  await expect(page.getByRole('alert')).toContainText(/the rules in limits cannot be used.*needs no resume/s);
  await broker.produce('limits', [{ key: 'ben', value: { above: 10 } }]);
  await expect(page.getByRole('alert')).toHaveCount(0);
});
