// The pages for tokens, grants, quotas and the audit, and the owner of a processor.
import { expect, expectAccessible, test } from './harness';
import { bearer } from './harness/broker';
import { createToken, logIn } from './harness/logins';
import { numbered } from './harness/records';
import { confirm, KeyboardUser } from './harness/users';

const MARKUP = '<img src=x onerror=alert(1)>';

test('the first token turns the login on, and works as far as its grants go', async ({ page, broker }) => {
  await broker.createTopic('telemetry.roof');
  const dialog = page.getByRole('dialog');
  const produce = (token: string) =>
    broker.request('POST', '/v1/topics/telemetry.roof/records', { records: numbered(1) }, bearer(token));

  await page.goto('/ui/audit');
  await expect(page.getByText('No entries yet')).toBeVisible();
  const user = new KeyboardUser(page);
  await user.open('Tokens', 'page');
  await expect(page.getByRole('heading', { name: 'Tokens' })).toBeVisible();
  await logIn(page, broker.readOperatorToken(), 'operator');
  await user.open('Create a token', 'action');
  await user.type(dialog.getByLabel('Principal'), 'sensor');
  await user.type(dialog.getByLabel('Description'), MARKUP);
  await user.type(dialog.getByLabel('Groups'), 'devices');
  await page.keyboard.press('Enter');
  const shown = page.getByRole('region', { name: 'Copy the new token of sensor' });
  await expect(shown).toBeFocused();
  const token = await shown.getByText(/^lvd_/).innerText();
  await expect(page.getByRole('row', { name: MARKUP })).toContainText('expires in 365 d');
  await expect(page.getByRole('note')).toHaveCount(0);
  await expect(broker.request('GET', '/v1/topics')).rejects.toThrow('unauthenticated');
  await expect(produce(token)).rejects.toThrow('denied');
  await expectAccessible(page);

  await shown.getByRole('button', { name: 'Add a grant' }).click();
  await dialog.getByLabel('Subject').fill('group:devices');
  await dialog.getByLabel('Match').selectOption('prefix');
  await dialog.getByLabel('Prefix').fill('telemetry.');
  await page.keyboard.press('Enter');
  await expect(dialog).toBeHidden();
  await produce(token);

  await page.getByRole('button', { name: 'Rotate' }).click();
  await dialog.getByLabel('The old token ends').selectOption('At once');
  await dialog.getByRole('button', { name: 'Rotate token' }).click();
  await expect(shown).not.toContainText(token);
  const second = await shown.getByText(/^lvd_/).innerText();
  await expect(produce(token)).rejects.toThrow('unauthenticated');
  await produce(second);
  await shown.getByRole('button', { name: 'Hide the token' }).click();
  await expect(page.locator('body')).not.toContainText(second);
  await page.getByRole('row', { name: 'expires in' }).getByRole('button', { name: 'Revoke' }).click();
  await confirm(page, 'sensor', 'Revoke token');
  await expect(produce(second)).rejects.toThrow('unauthenticated');
});

test.describe('with a login', () => {
  test.use({ serve: '--auth=on' });

  test('grants read as their preview, lists have pages, and the audit follows live', async ({
    page,
    broker,
  }) => {
    const dialog = page.getByRole('dialog');
    const rows = page.locator('tbody tr');
    const pages = page.getByRole('navigation', { name: 'Pages' });
    await page.goto('/ui/grants');
    await logIn(page, broker.readOperatorToken(), 'operator');
    for (const work of ['produce', 'consume', 'develop', 'monitor', 'admin', 'single']) {
      await page.getByRole('link', { name: 'Add a grant' }).click();
      await dialog.getByLabel('Subject').fill(`jwt:${work}/${MARKUP}`);
      await dialog.getByLabel('Work').selectOption(work);
      if (work === 'single') {
        await dialog.getByLabel('delete').check();
        await dialog.getByLabel('Name', { exact: true }).fill('orders');
        await expectAccessible(page);
      } else if (work !== 'monitor' && work !== 'admin') {
        await dialog.getByLabel('Match').selectOption('prefix');
      }
      const sentence = (await dialog.getByRole('status').innerText()).trim();
      await dialog.getByRole('button', { name: 'Add grant' }).click();
      await expect(page.getByRole('row', { name: `${sentence} Revoke`, exact: true })).toBeVisible();
    }
    await page.getByRole('link', { name: 'jwt:single' }).click();
    await expect(rows).toHaveCount(1);
    await page.getByRole('button', { name: 'Revoke' }).click();
    await dialog.getByLabel('read').uncheck();
    await dialog.getByRole('button', { name: 'Revoke grant' }).click();
    await expect(rows).toContainText('may read the topic orders');
    await expectAccessible(page);

    const presets = numbered(60, 100).map(({ key }) => ({ to: key, preset: 'produce', prefix: key }));
    await broker.request('POST', '/v1/grants', { presets });
    const { token } = await createToken(broker, 'k159');
    await page.goto('/ui/tokens?tab=principals');
    await page.getByRole('button', { name: 'Next' }).click();
    await expect(rows).toHaveCount(16);
    await page.reload();
    await expect(rows).toHaveCount(16);
    await page.getByRole('searchbox').fill('k15');
    await expect(rows).toHaveCount(10);
    await page.getByRole('button', { name: 'Delete k150' }).click();
    await confirm(page, 'k150', 'Delete principal');
    await expect(rows).toHaveCount(9);
    await expect(broker.request('DELETE', '/v1/topics/orders', undefined, bearer(token))).rejects.toThrow(
      'denied',
    );
    await page.getByRole('button', { name: 'Change k159' }).click();
    await dialog.getByLabel('Groups').fill('a, b');
    await dialog.getByLabel('Disabled').check();
    await page.keyboard.press('Enter');
    await expect(page.getByRole('row', { name: 'k159 a b disabled' })).toBeVisible();
    await expect(broker.request('GET', '/v1/whoami', undefined, bearer(token))).rejects.toThrow(
      'unauthenticated',
    );

    await pages.getByRole('link', { name: 'Audit' }).click();
    await expect(rows).toHaveCount(50);
    await page.getByRole('searchbox').fill('topic audited');
    await expect(page.getByText('No entry matches')).toBeVisible();
    await broker.createTopic('audited');
    await expect(rows).toContainText(['create topic']);
    await broker.request('DELETE', '/v1/topics/audited');
    await expect(rows).toContainText(['delete topic', 'create topic']);
    await expectAccessible(page);
    await page.getByRole('link', { name: 'Denied' }).click();
    await expect(page.getByText('No entry matches')).toBeVisible();
  });

  test('quotas are set with units, and limit a client', async ({ page, broker }) => {
    const { token } = await createToken(broker, 'sensor', 'produce');
    await broker.produce('logs.a', numbered(100));
    const dialog = page.getByRole('dialog');
    const produce = (topic: string) =>
      broker.request('POST', `/v1/topics/${topic}/records`, { records: numbered(1000) }, bearer(token));

    await page.goto('/ui/quotas?new=1');
    await logIn(page, broker.readOperatorToken(), 'operator');
    await dialog.getByLabel('Subject').fill('sensor');
    await dialog.getByLabel('Bytes out').fill('1.5 MB');
    await expect(dialog.getByRole('button', { name: 'Save quotas' })).toBeDisabled();
    await dialog.getByLabel('Bytes out').fill('1.5 MiB');
    await dialog.getByLabel('Bytes in').fill('1');
    await page.keyboard.press('Enter');
    await expect(page.getByRole('row', { name: 'sensor 1 B/s 1.5 MiB/s' })).toBeVisible();
    await produce('logs.a');
    await expect(produce('logs.a')).rejects.toThrow('quota-exceeded');
    await page.getByRole('button', { name: 'Change the quotas of sensor' }).click();
    await dialog.getByLabel('Bytes in').fill('');
    await page.keyboard.press('Enter');
    await expect(page.getByRole('row', { name: 'sensor – 1.5 MiB/s' })).toBeVisible();
    await produce('logs.a');

    await page.getByRole('link', { name: 'Limit storage' }).click();
    await dialog.getByLabel('Prefix').fill('logs.');
    await dialog.getByLabel('Maximum size').fill('1 KiB');
    await page.keyboard.press('Enter');
    await expect(page.getByRole('row', { name: 'logs.' })).toContainText('full');
    await expect(() => expect(produce('logs.a')).rejects.toThrow('storage-quota')).toPass();
    await expectAccessible(page);
    await page.getByRole('button', { name: 'Change the storage of logs.' }).click();
    await dialog.getByLabel('Maximum size').fill('');
    await dialog.getByRole('button', { name: 'Remove limit' }).click();
    await expect(page.getByText('No topics have a storage quota')).toBeVisible();
  });

  test('a processor says which permission its owner has lost, and runs with another owner', async ({
    page,
    broker,
  }) => {
    await broker.produce('shop.orders', numbered(1));
    await broker.createTopic('shop.copies');
    const { token } = await createToken(broker, 'ana', 'develop', 'shop.');
    const document = {
      sources: [{ topic: 'shop.orders', start: 'earliest' }],
      sink: { topic: 'shop.copies' },
    };
    await broker.request('PUT', '/v1/processors/shop.copy', document, bearer(token));
    const main = page.getByRole('main');
    await page.goto('/ui/processors/shop.copy');
    await logIn(page, broker.readOperatorToken(), 'operator');
    await expect(main).toContainText('owner ana');
    await broker.request('POST', '/v1/grants/revoke', {
      presets: [{ to: 'ana', preset: 'consume', prefix: 'shop.' }],
    });
    await expect(main).toContainText('ana may not read topic shop.orders');
    await expect(main).toContainText('It continues by itself');
    await page.getByRole('button', { name: 'Change owner' }).click();
    await page.getByLabel('New owner').fill('operator');
    await page.keyboard.press('Enter');
    await expect(main).toContainText('owner operator');
    await broker.produce('shop.orders', numbered(1, 1));
    await expect(main).toContainText('k1');
  });
});
