// The tab of a topic's schemas, and records that have a schema.
import { readFileSync } from 'node:fs';
import { expect, expectAccessible, test, type Broker } from './harness';
import { createToken, logIn } from './harness/logins';
import { addFilter, openRecord, recordRows } from './harness/records';
import { KeyboardUser } from './harness/users';

const MARKUP = '<img src=x onerror=alert(1)>';
const ID = { name: 'id', type: 'string' };
const AMOUNT = { name: 'amount', type: 'long' };

function order(...fields: object[]): string {
  return JSON.stringify({ type: 'record', name: 'Order', fields });
}

async function readStored(broker: Broker, topic: string) {
  const path = `/v1/topics/${topic}/records?from=earliest&format=base64`;
  const { records } = await broker.request<{ records: Record<string, string>[] }>('GET', path);
  return records.map(({ key_base64, value_base64 }) => [key_base64, value_base64]);
}

test('a schema is tried on stored records, registered and compared', async ({ page, broker }) => {
  await broker.produce('orders', [{ value: { id: 'a', amount: 1 } }, { value: { id: 'b', amount: MARKUP } }]);
  const user = new KeyboardUser(page);
  const editor = page.getByRole('textbox', { name: 'Schema' });
  const result = page.getByRole('group', { name: 'Result of the dry run' });
  const dryRun = page.getByRole('button', { name: 'Dry run' });
  const register = page.getByRole('button', { name: 'Register the schema' });
  await page.goto('/ui/topics/orders?tab=schemas');
  await expect(page.getByText(`schema.registry.url=${broker.url}`)).toBeVisible();
  await user.press(page.getByRole('link', { name: 'Write a schema' }));
  await editor.fill(order({ name: 'id', type: 'text' }));
  await user.press(register);
  await expect(page.getByRole('alert')).toContainText('text');
  await editor.fill(order(ID, AMOUNT));
  await user.press(dryRun);
  await expect(result).toContainText('It cannot encode 1 of 2 records');
  await expect(result.getByRole('listitem')).toContainText(['Partition 0, offset 1']);
  await user.press(register);
  await expect(page.getByRole('row', { name: 'Version 1 latest' })).toBeVisible();

  await broker.run('sql', 'CREATE TABLE totals AS SELECT id, SUM(amount) AS total FROM orders GROUP BY id');
  await page.getByRole('link', { name: 'Write a new version' }).click();
  await expect(editor).toContainText('{"name": "amount", "type": "long"}');
  await editor.fill(order(ID, { name: 'note', type: 'string', doc: MARKUP }));
  await dryRun.click();
  await expect(result).toContainText('The level BACKWARD does not allow it');
  await expect(result).toContainText('Query totals, column amount');
  await expect(register).toBeDisabled();
  await expectAccessible(page);
  await page.getByRole('button', { name: 'Change the level' }).click();
  await page.getByRole('dialog').getByLabel('Level').selectOption('NONE');
  await page.getByRole('button', { name: 'Save the level' }).click();
  await register.click();

  await expect(page).toHaveURL(/version=2/);
  await page.reload();
  await expect(page.locator('ins')).toContainText(MARKUP);
  await expect(page.locator('del')).toContainText('"amount"');
  await expectAccessible(page);
  await page.getByLabel('Compare with').selectOption('nothing');
  await expect(page.locator('ins')).toHaveCount(0);
  await page.getByRole('link', { name: 'Keys' }).click();
  await expect(page.getByText('The keys have no schema yet')).toBeVisible();
});

test('decoded records are shown, produced again, exported and uploaded', async ({ page, broker }) => {
  const schema = 'syntax = "proto3"; package shop; message Other {} message Order { int64 amount = 1; }';
  await broker.request('POST', '/subjects/orders-value/versions', { schemaType: 'PROTOBUF', schema });
  await broker.request('POST', '/subjects/orders-key/versions', { schema: '"string"' });
  const decoded = { key: 'a', key_schema_id: 2, value_schema_id: 1, value_message: 'shop.Order' };
  await broker.produce('orders', [
    { ...decoded, value_text: '{"amount":9007199254740993}' },
    { value_base64: 'AAAAAAEA/w==' },
  ]);
  await page.goto('/ui/topics/orders?record=0:1');
  await expect(openRecord(page)).toContainText('The value cannot be decoded');
  await expect(recordRows(page).filter({ hasText: 'Not decoded' })).toHaveCount(1);
  await page.getByRole('button', { name: 'Export' }).click();
  const [file] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Save as NDJSON' }).click(),
  ]);
  await addFilter(page, '/amount = 9007199254740993');
  await expect(recordRows(page)).toHaveCount(1);
  await recordRows(page).click();
  await expect(openRecord(page)).toContainText('value schema 1 shop.Order');
  await openRecord(page).getByRole('button', { name: 'Hex' }).click();
  await expect(openRecord(page)).toContainText('00 00 00 00 01 02 02 08');
  await openRecord(page).getByRole('link', { name: 'value schema 1' }).click();
  await expect(page.getByRole('group', { name: 'Schema', exact: true })).toContainText('int64 amount = 1;');

  await page.goto('/ui/produce?topic=orders&record=0:0');
  const editor = page.getByRole('textbox', { name: 'Value' });
  await expect(editor).toContainText('9007199254740993');
  await page.getByRole('button', { name: 'Produce 1 record' }).click();
  await expect.poll(() => readStored(broker, 'orders')).toHaveLength(3);
  await editor.fill('{"amount":1}');
  await page.getByRole('button', { name: 'Produce 1 record' }).click();
  await expect.poll(() => readStored(broker, 'orders')).toHaveLength(4);
  const [first, broken, same, changed] = await readStored(broker, 'orders');
  expect([same, changed]).toEqual([first, [first?.[0], 'AAAAAAECAggB']]);

  await page.getByLabel('Topic', { exact: true }).fill('copy');
  const buffer = readFileSync(await file.path());
  await page
    .locator('input[type=file]')
    .setInputFiles({ name: 'orders.ndjson', mimeType: 'text/plain', buffer });
  await page.getByRole('button', { name: 'Produce the file' }).click();
  await expect.poll(() => readStored(broker, 'copy').catch(() => [])).toEqual([first, broken]);
});

test.describe(() => {
  test.use({ serve: '--auth=on' });

  test('a consumer sees the schemas and their notes, and learns what it may not do', async ({
    page,
    broker,
  }) => {
    await broker.createTopic('orders');
    const schema = JSON.stringify({ type: 'object', unevaluatedProperties: false });
    await broker.request('POST', '/subjects/orders-value/versions', { schemaType: 'JSON', schema });
    const { token } = await createToken(broker, 'billing', 'consume', 'orders');
    await page.goto('/ui/topics/orders?tab=schemas');
    await logIn(page, token, 'billing');
    await expect(page.getByRole('note', { name: 'Warning' })).toContainText('unevaluatedProperties');
    await page.getByRole('link', { name: 'Write a new version' }).click();
    await page.getByRole('textbox', { name: 'Schema' }).fill('{}');
    await page.getByRole('button', { name: 'Register the schema' }).click();
    await expect(page.getByRole('alert')).toContainText('write');
  });
});
