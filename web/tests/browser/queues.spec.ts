// Queues: a worker by hand, the controls, and a webhook to the test's own server.
import { createHmac } from 'node:crypto';
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test } from './harness';
import { createToken, logIn, testWithSite } from './harness/logins';
import { confirm, KeyboardUser } from './harness/users';

const LONG_LOCK = { 'share.record.lock.duration.ms': 3_600_000 };

function figure(page: Page, name: string) {
  return page.locator(`dt:text-is("${name}") + dd b`);
}

test('a user creates a queue, and accepts, releases and rejects its records with the keyboard', async ({
  page,
  broker,
}) => {
  const user = new KeyboardUser(page);
  const record = page.getByRole('article', { name: 'Record' });
  async function press(name: string) {
    await user.press(page.getByRole('button', { name, exact: true }));
  }
  async function receive(offset: number) {
    // A receive waits for one second only, which a busy broker can exceed.
    await expect(async () => {
      if (await record.isHidden()) await press('Receive a record');
      await expect(record).toContainText(`offset ${offset}`, { timeout: 5000 });
    }).toPass();
  }
  await broker.produce('jobs', [
    { value_text: '{"id":12345678901234567890,"note":"<b>first</b>"}' },
    { value: 2 },
    { value: 3 },
  ]);

  await page.goto('/ui/topics/jobs?tab=readers');
  await page.getByRole('link', { name: 'Read it with a queue' }).click();
  await expect(page.getByText('No queues yet')).toBeVisible();
  await page.getByLabel('Name').fill('mail');
  await press('Create queue');
  await expect(page.locator('h1')).toHaveText('mail has 3 unfinished records');

  await page.getByRole('link', { name: 'Settings' }).click();
  const lock = page.getByLabel('share.record.lock.duration.ms', { exact: true });
  await lock.fill('13 h');
  await press('Save settings');
  await expect(page.getByRole('alert')).toContainText('share.record.lock.duration.ms');
  await lock.fill('1 h');
  await page.getByLabel('errors.deadletterqueue.topic.name').fill('failed');
  await press('Save settings');
  await expect(page.getByText('The settings are saved.')).toBeVisible();
  expect(await broker.request('GET', '/v1/queues/mail')).toMatchObject({ config: LONG_LOCK });

  await page.getByRole('link', { name: 'Be a worker' }).click();
  await receive(0);
  await expect(record).toContainText('12345678901234567890');
  await expect(record).toContainText('<b>first</b>');
  await expect(figure(page, 'Locked')).toHaveText('1');
  await expectAccessible(page);
  await press('Extend the lock');
  await expect(page.getByText('The lock has begun again.')).toBeVisible();
  await press('Accept');
  await expect(figure(page, 'Lag')).toHaveText('2');

  await receive(1);
  await page.getByLabel('Deliver it again after').selectOption({ label: '1 h' });
  await press('Release');
  await expect(figure(page, 'Delayed')).toHaveText('1');
  await expect(page.getByRole('button', { name: 'Receive a record' })).toBeFocused();

  await receive(2);
  await page.getByLabel('Reason for its dead letter').fill('<i>no</i> address');
  await press('Reject');
  await expect(figure(page, 'Dead letters')).toHaveText('1');
  await page.getByRole('link', { name: 'failed' }).click();
  await expect(page.getByRole('heading', { name: '<i>no</i> address' })).toBeVisible();
  await expect(page.getByRole('link', { name: 'mail' })).toHaveAttribute('href', '/ui/queues/mail');
});

test('a queue is found from other pages, and is paused, reset and deleted', async ({ page, broker }) => {
  await broker.feed('flights', { count: 20 });
  await broker.request('PUT', '/v1/queues/board', { topic: 'flights', config: LONG_LOCK });
  const title = page.locator('h1');

  await page.goto('/ui/queues?new=1&topic=flights');
  await page.getByLabel('Name').fill('board');
  await page.getByRole('button', { name: 'Create queue' }).click();
  await expect(page.getByRole('alert')).toContainText('The queue board exists');
  await page.keyboard.press('Escape');
  await expect(page.getByRole('row', { name: 'board flights 20' })).toBeVisible();
  await new KeyboardUser(page).open('board', 'queue');
  await page.getByRole('button', { name: 'Pause' }).click();
  await page.getByRole('button', { name: 'Pause queue' }).click();
  await expect(title).toHaveText('board is paused');
  await expectAccessible(page);

  // The overview must not depend on the list of queues, which fails while a coordinator is missing.
  await page.route('**/v1/queues?*', (route) => route.fulfill({ status: 503 }));
  await page.getByRole('link', { name: 'Overview' }).click();
  await expect(page.getByRole('link', { name: /^topic flights \d/ })).toBeVisible();
  await page.unroute('**/v1/queues?*');
  await expect(title).toHaveText('board is paused. Everything else is running.');
  await page.getByRole('link', { name: 'board paused, lag 20' }).click();
  await page.getByRole('button', { name: 'Resume' }).click();
  await page.getByRole('button', { name: 'Resume queue' }).click();
  await expect(title).toHaveText('board has 20 unfinished records');

  await page.getByRole('button', { name: 'Reset' }).click();
  await page.getByLabel('Continue at').selectOption('latest');
  await confirm(page, 'board', 'Reset queue');
  await expect(title).toHaveText('board has finished all records');
  await page.getByRole('button', { name: 'Delete' }).click();
  await confirm(page, 'board', 'Delete queue');
  await expect(page.getByText('No queues yet')).toBeVisible();
});

testWithSite.describe(() => {
  testWithSite.use({ serve: '--webhook-allow localhost --webhook-reply-allow localhost' });

  testWithSite('a webhook stores replies, and keeps them in a later edit', async ({ page, broker, site }) => {
    site.server.on('request', (_, response) => response.end('{"city":"Porto"}'));
    await broker.produce('jobs', [{ value: 7 }]);
    await broker.createTopic('places');
    await broker.request('PUT', '/v1/queues/geocoder', { topic: 'jobs' });
    const save = page.getByRole('button', { name: 'Save webhook' });

    await page.goto('/ui/queues/geocoder?tab=webhook&edit=1');
    await page.getByLabel('URL', { exact: true }).fill(site.url.replace('localhost', '127.0.0.1'));
    await page.getByLabel('Reply topic').fill('places');
    await page.getByLabel('A reply has').selectOption('true');
    await save.click();
    await expect(page.getByRole('note')).toContainText('--webhook-reply-allow');
    await page.getByLabel('URL', { exact: true }).fill(site.url);
    await save.click();
    await expect(page.locator('h1')).toHaveText('geocoder has finished all records');
    await page.getByRole('link', { name: 'Edit webhook' }).click();
    await save.click();
    await expect(page.getByText('stores replies with their records')).toBeVisible();
    await page.getByRole('link', { name: 'places' }).click();
    await expect(page.getByText('Porto').first()).toBeVisible();
  });

  testWithSite('a webhook shows its secret once, and its last failure', async ({ page, broker, site }) => {
    const requests: Record<string, unknown>[] = [];
    let status = 503;
    site.server.on('request', ({ headers }, response) => {
      requests.push(headers);
      response.writeHead(status).end();
    });
    await broker.produce('jobs', [{ value: 7 }]);
    await broker.request('PUT', '/v1/queues/mail', { topic: 'jobs' });
    const save = page.getByRole('button', { name: 'Save webhook' });

    await page.goto('/ui/queues/mail?tab=webhook');
    await page.getByRole('link', { name: 'Set a webhook' }).click();
    // The same server, by an address that the broker's list does not have.
    await page.getByLabel('URL').fill(site.url.replace('localhost', '127.0.0.1'));
    await save.click();
    await expect(page.getByRole('note')).toContainText('--webhook-allow');
    await expectAccessible(page);
    await page.getByLabel('URL').fill(site.url);
    await page.getByLabel('Headers').fill('{"Authorization":"Bearer of-the-test"}');
    await save.click();
    const secret = await page.getByRole('group', { name: 'New secret' }).locator('pre').innerText();
    await expect(page.getByText(/Last failure.*503/)).toBeVisible();
    await expect(page.locator('h1')).toHaveText('Delivery of mail waits');

    await page.getByRole('link', { name: 'Edit webhook' }).click();
    await page.getByLabel('Requests at a time').fill('2');
    await save.click();
    await expect(page.getByText('2 requests at a time')).toBeVisible();
    status = 204;
    await expect(page.locator('h1')).toHaveText('mail has finished all records');
    const last = requests.at(-1) ?? {};
    const signature = createHmac('sha256', Buffer.from(secret.replace('whsec_', ''), 'base64'))
      .update(`${last['webhook-id']}.${last['webhook-timestamp']}.7`)
      .digest('base64');
    expect(last).toMatchObject({
      authorization: 'Bearer of-the-test',
      'webhook-signature': `v1,${signature}`,
    });

    await page.reload();
    await page.getByRole('button', { name: 'Delete webhook' }).click();
    await expect(page.locator('body')).not.toContainText(secret);
    await confirm(page, 'mail', 'Delete webhook');
    await expect(page.getByText('mail has no webhook')).toBeVisible();
  });
});

test.describe(() => {
  test.use({ serve: '--auth=on' });

  test('a login sees only its own queues, and learns which permission it lacks', async ({ page, broker }) => {
    for (const topic of ['shop.orders', 'salaries']) {
      await broker.createTopic(topic);
      await broker.request('PUT', `/v1/queues/${topic}`, { topic });
    }
    await page.goto('/ui/queues');
    await logIn(page, (await createToken(broker, 'ana', 'consume', 'shop.')).token, 'ana');
    await expect(page.locator('h1')).toHaveText('1 queue');
    await page.getByRole('link', { name: 'shop.orders' }).click();
    await page.getByRole('button', { name: 'Pause' }).click();
    await page.getByRole('button', { name: 'Pause queue' }).click();
    await expect(page.getByRole('alert')).toContainText('alter');
    await page.goto('/ui/queues/salaries');
    await expect(page.getByText('You may not see the queue')).toBeVisible();
  });
});

test('a dead letter returns to its queue alone, and the dialog names who else would get it', async ({
  page,
  broker,
}) => {
  async function receive() {
    const { records } = await broker.request<{ records: { receipt: string }[] }>(
      'POST',
      '/v1/queues/mail/receive',
      { wait_ms: 30_000 },
    );
    return records.map(({ receipt }) => receipt);
  }
  await broker.produce('jobs', [{ value: 1 }]);
  for (const queue of ['mail', 'shipping'])
    await broker.request('PUT', `/v1/queues/${queue}`, { topic: 'jobs' });
  await broker.request('POST', '/v1/queues/mail/acknowledge', { reject: await receive() });

  await page.goto('/ui/dead-letters');
  await expect(page.locator('h1')).toHaveText('1 dead letter waits for a redrive');
  await page.getByRole('button', { name: 'Redrive' }).click();
  const target = page.getByLabel('Target topic');
  const warning = page.getByRole('note', { name: 'Warning' });
  await target.fill('jobs');
  await expect(warning).toContainText('these readers get them twice: queue shipping');
  await expect(page.getByRole('button', { name: 'Start redrive anyway' })).toBeEnabled();
  await expectAccessible(page);

  await target.clear();
  await expect(page.getByText('1 record will go to the queue mail alone.')).toBeVisible();
  await expect(warning).toBeHidden();
  await page.getByRole('button', { name: 'Start redrive' }).click();
  await expect(page.getByText('1 record sent, 0 not sent. The redrive has ended.')).toBeVisible();
  expect(await receive()).toHaveLength(1);
  expect(await broker.request('GET', '/v1/queues/shipping')).toMatchObject({ lag: 1 });
});

test('the owner of a result accepts that it counts a redriven record twice', async ({ page, broker }) => {
  await broker.produce('jobs', [{ value: 1 }]);
  await broker.request('POST', '/v1/topics', { name: 'copies' });
  await broker.request('PUT', '/v1/processors/copy', {
    sources: [{ topic: 'jobs' }],
    sink: { topic: 'copies' },
  });
  const headers = [
    ['original_topic', 'jobs'],
    ['group', 'mail'],
  ];
  await broker.produce('jobs.dead-letter', [{ value: 1, headers }]);
  await broker.request('POST', '/v1/topics/jobs.dead-letter/redrive', { force: true });

  await page.goto('/ui/topics/copies');
  const warning = page.getByRole('note', { name: 'Warning' });
  await expect(warning).toContainText('copies may count records twice');
  await page.getByRole('button', { name: 'Accept the warnings' }).click();
  await page.getByRole('button', { name: 'End the warnings' }).click();
  await expect(warning).toBeHidden();
});
