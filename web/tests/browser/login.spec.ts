// The login, the end of a session, and the dashboard of a user with few permissions.
import { expect, expectAccessible, test } from './harness';
import { createToken, logIn } from './harness/logins';
import { numbered, recordRows } from './harness/records';

test.use({ serve: '--auth=on' });

test('a link logs in once and leaves no code, and a token leaves only a cookie', async ({ page, broker }) => {
  const link = (await broker.run('login-link')).match(/http\S+#login=\S+/)?.[0] ?? '';
  await page.goto(link);
  await page.getByRole('button', { name: 'Logged in as operator' }).click();
  await expect(page).toHaveURL('/');
  await page.getByRole('button', { name: 'Log out' }).click();
  await expect(page.getByLabel('Token')).toBeFocused();

  await page.goto(link);
  await expect(page.getByRole('note', { name: 'The link did not log you in' })).toBeVisible();
  await page.goBack();
  expect(page.url()).not.toContain('login=');
  await page.goto('/#login-error=%3Cb%3Eno%3C%2Fb%3E');
  await expect(page.getByRole('note', { name: 'Single sign-on failed' })).toContainText('<b>no</b>');
  await page.getByLabel('Token').fill('lvd_wrong');
  await page.keyboard.press('Enter');
  await expect(page.getByLabel('Token')).toHaveAttribute('aria-invalid', 'true');
  await expectAccessible(page);

  const token = broker.readOperatorToken();
  await logIn(page, token, 'operator');
  const { cookies, origins } = await page.context().storageState({ indexedDB: true });
  expect([origins, await page.evaluate(() => [sessionStorage.length, document.cookie])]).toEqual([
    [],
    [0, ''],
  ]);
  expect(cookies).toHaveLength(1);
  expect(cookies[0]?.value).not.toContain(token);
});

test('a user with few grants sees no errors, and returns to the live view after a revocation', async ({
  page,
  broker,
}) => {
  await broker.produce('shop.orders', numbered(2));
  await broker.createTopic('salaries');
  const first = await createToken(broker, 'ana', 'consume', 'shop.');
  const denied: string[] = [];
  page.on('response', (response) => response.status() === 403 && denied.push(response.url()));
  const main = page.getByRole('main');
  const pages = page.getByRole('navigation', { name: 'Pages' });

  await page.goto('/');
  await logIn(page, first.token, 'ana');
  await expect(main).toContainText('You may read topics, consumer groups and modules that begin with shop.');
  for (const [name, text] of [
    ['Server', 'needs the permission to describe the cluster'],
    ['Processors', 'No processors yet'],
    ['SQL', 'shop.orders'],
    ['Groups', 'No groups yet'],
    ['Queues', 'No queues that you may see'],
    ['Transactions', 'No transaction blocks readers'],
    ['Storage', 'need the permission to alter the cluster'],
    ['Tokens', first.id],
    ['Quotas', 'No quota limits you'],
    ['Audit', 'You may not see the audit log'],
    ['Topics', '1 topic'],
  ] as const) {
    await pages.getByRole('link', { name }).click();
    await expect(main).toContainText(text);
  }
  await page.getByRole('link', { name: 'shop.orders' }).click();
  await expect(recordRows(page)).toHaveCount(2);
  expect(denied).toEqual([]);

  const { token } = await createToken(broker, 'ana');
  await broker.request('DELETE', `/v1/tokens/${first.id}`);
  await expect(page.getByRole('note', { name: 'Your session has ended' })).toBeVisible();
  await expect(page.locator('body')).not.toContainText('shop.orders');
  await logIn(page, token, 'ana');
  await broker.produce('shop.orders', numbered(1, 2));
  await expect(recordRows(page)).toHaveCount(3);

  const grant = { to: 'ana', resource: 'topic', pattern: 'prefix', name: 'shop.' };
  await broker.request('POST', '/v1/grants', { grants: [{ ...grant, operations: ['describe'] }] });
  await broker.request('POST', '/v1/grants/revoke', { grants: [{ ...grant, operations: ['read'] }] });
  await expect(main).toContainText('You may not read the records');

  await pages.getByRole('link', { name: 'Topics' }).click();
  await page.getByRole('link', { name: 'Create a topic' }).click();
  await page.getByLabel('Name').fill('mine');
  await page.keyboard.press('Enter');
  await expect(page.getByRole('alert')).toContainText('ana may not create topic mine');
});

test('a session that ends soon is renewed, and the live view continues', async ({ page, broker }) => {
  await broker.produce('orders', numbered(1));
  const { token } = await createToken(broker, 'ana', 'consume');
  const short = await broker.request<{ id: string; token: string }>('POST', '/v1/tokens', {
    principal: 'ana',
    lifetime_ms: 280_000,
  });
  await page.goto('/ui/topics/orders');
  await logIn(page, short.token, 'ana');
  await expect(recordRows(page)).toHaveCount(1);
  await page.getByRole('button', { name: 'Log in again' }).click();
  await logIn(page, token, 'ana');
  await expect(page.getByRole('note')).toBeHidden();
  await broker.request('DELETE', `/v1/tokens/${short.id}`);
  await broker.produce('orders', numbered(1, 1));
  await expect(recordRows(page)).toHaveCount(2);
});
