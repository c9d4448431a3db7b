// Inlets: from the form to the deliveries of a sender.
import { createHmac } from 'node:crypto';
import { expect, expectAccessible, test } from './harness';
import { confirm } from './harness/users';

test('a user creates an inlet, sees why a delivery has failed, and changes the secret', async ({
  page,
  broker,
}) => {
  const address = `${broker.url}/in/commits`;
  async function deliver(secret: string, id: string, body = '{"ref":"main"}'): Promise<number> {
    const signature = `sha256=${createHmac('sha256', secret).update(body).digest('hex')}`;
    const headers = {
      'X-Hub-Signature-256': signature,
      'X-GitHub-Delivery': id,
      'X-GitHub-Event': '<b>push</b>',
    };
    return (await fetch(address, { method: 'POST', headers, body })).status;
  }

  await page.goto('/ui/inlets');
  await page.getByRole('link', { name: 'Create an inlet' }).click();
  await page.getByLabel('Name').fill('commits');
  await page.getByLabel('Sender').selectOption('GitHub');
  await page.getByLabel('Secret').fill('first');
  await page.getByLabel('Topic').fill('github');
  await page.getByRole('button', { name: 'Create inlet' }).click();
  await expect(page.locator('h1')).toHaveText('commits waits for a delivery');
  await expect(page.getByText(address)).toBeVisible();

  const newest = page.locator('tbody tr').first();
  for (const [secret, id, body, text] of [
    ['first', 'd1', undefined, '1 record stored'],
    ['first', 'd1', undefined, '1 repeat'],
    ['first', 'd2', '{"ref":', 'See the dead letters'],
    ['second', 'd3', undefined, 'the signature in x-hub-signature-256 does not match'],
  ] as const) {
    await deliver(secret, id, body);
    await expect(newest).toContainText(text);
  }
  await expect(page.locator('h1')).toHaveText('The last delivery to commits has failed');
  await expect(page.getByRole('cell', { name: '<b>push</b>' })).toHaveCount(3);
  await expectAccessible(page);

  await page.getByRole('link', { name: 'Edit inlet' }).click();
  await page.getByLabel('Secret').fill('second');
  await page.getByRole('button', { name: 'Save inlet' }).click();
  await expect(page.getByText('the old secret is valid until')).toBeVisible();
  expect([await deliver('second', 'd3'), await deliver('first', 'd4')]).toEqual([200, 200]);

  const warning = page.getByRole('note', { name: 'Warning' });
  await expect(warning).toBeHidden();
  await broker.request('PATCH', '/v1/topics/github', { config: { 'max.idempotency.keys': 1 } });
  await deliver('second', 'd5');
  await expect(warning).toContainText('github has forgotten ids early');

  await deliver('wrong', 'd6');
  await page.goto('/ui/inlets');
  await expect(page.getByRole('row', { name: 'commits' })).toContainText('failed with 401');
  await page.getByRole('link', { name: 'commits' }).click();
  await page.getByRole('button', { name: 'Delete inlet' }).click();
  await confirm(page, 'commits', 'Delete inlet');
  await expect(page.getByText('No inlets yet')).toBeVisible();
});
