// Groups, transactions, dead letters and the server.
import { expect, expectAccessible, test } from './harness';
import { consume, joinGroup, openTransaction } from './harness/scenes';
import { confirm } from './harness/users';

test('a member that stops fetching is found and removed, and its group is reset and deleted', async ({
  page,
  broker,
}) => {
  const name = 'delay-board';
  await broker.feed('flights', { count: 500 });
  await consume(broker, await joinGroup(broker, name, 'board-a', 'flights'), 100);
  const spare = await joinGroup(broker, name, 'board-b', 'flights');

  await page.goto('/ui/groups');
  await expect(page.getByRole('cell', { name: '400', exact: true })).toBeVisible();
  await expectAccessible(page);
  await page.getByRole('link', { name: 'See why' }).click();
  const answer = page.getByRole('list', { name: 'Checks' }).locator('[aria-current]');
  await expect(answer).toContainText('board-a does not fetch');
  await expect(page.locator('h1')).toHaveText(`${name} is stuck at partition 0`);
  await expectAccessible(page);

  await broker.request('POST', `${spare}/heartbeat`);
  await page.getByRole('link', { name: 'board-b', exact: true }).click();
  await expect(answer).toContainText('board-b does not own the partition');
  await broker.request('DELETE', spare);
  await page.getByRole('button', { name: 'Remove board-a now' }).click();
  await expect(answer).toContainText('The group has no members');

  await page.getByRole('button', { name: 'Reset offsets' }).click();
  await expect(page.getByLabel('Preview')).toContainText('reads 100 offsets again');
  await page.getByLabel('Continue at').selectOption('offset');
  await page.getByLabel('Offset', { exact: true }).fill('450');
  await expect(page.getByLabel('Preview')).toContainText('skips 350 offsets');
  await expectAccessible(page);
  expect(await broker.request('GET', `/v1/groups/${encodeURIComponent(name)}`)).toMatchObject({
    offsets: [{ committed: 100 }],
  });
  await confirm(page, name, 'Reset');
  await expect(page.getByText('It is 50 records behind the end.')).toBeVisible();

  await page.getByRole('button', { name: 'Delete' }).click();
  await confirm(page, name, 'Delete group');
  await expect(page.getByText('No groups yet')).toBeVisible();
});

test('a transaction that blocks a group is named, and can be aborted', async ({ page, broker }) => {
  await broker.createTopic('flights');
  await openTransaction(broker, 'importer', 'flights');
  await broker.feed('flights', { count: 9 });
  const member = await joinGroup(broker, 'board', 'board-a', 'flights');

  await page.goto('/ui/groups/board');
  await expect(page.getByRole('list', { name: 'Checks' })).toContainText('importer began it');
  await page.getByRole('link', { name: 'Show open transactions' }).click();
  await expect(page.locator('h1')).toHaveText('importer blocks readers of flights');
  await expect(page.getByText('Readers cannot read 10 records')).toBeVisible();
  await expectAccessible(page);
  await page.getByRole('button', { name: 'Abort' }).click();
  await confirm(page, 'importer', 'Abort transaction');
  await expect(page.getByText('No transaction blocks readers')).toBeVisible();
  expect(await consume(broker, member, 100)).toHaveLength(9);
});

test('dead letters are grouped by error and redriven once', async ({ page, broker }) => {
  await broker.feed('flights', { count: 10 });
  const member = await joinGroup(broker, 'board', 'board-a', 'flights');
  await consume(broker, member, 10);
  function reject(offset: number, reason: string) {
    return broker.request('POST', `${member}/reject`, {
      records: [{ topic: 'flights', partition: 0, offset }],
      reason,
    });
  }
  for (const [offset, reason] of [
    '<b>unknown</b> airport',
    'gate 7 is closed',
    'gate 12 is closed',
  ].entries())
    await reject(offset, reason);

  await page.goto('/ui/dead-letters');
  await expect(page.locator('h1')).toHaveText('3 dead letters wait for a redrive');
  const errors = page.getByRole('list', { name: 'Errors' }).getByRole('link');
  await expect(errors).toHaveText(['2 gate 12 is closed', '1 <b>unknown</b> airport']);
  await errors.last().click();
  await expect(page.getByRole('article')).toContainText('"DTW"');
  await expectAccessible(page);

  await page.getByRole('button', { name: 'Redrive' }).click();
  await expect(page.getByText('3 records will go to flights.')).toBeVisible();
  await expectAccessible(page);
  // At this rate the redrive needs several requests.
  await page.getByLabel('Records per second', { exact: true }).fill('1');
  await page.getByRole('button', { name: 'Start redrive' }).click();
  await expect(page.getByText('3 records sent, 0 not sent. The redrive has ended.')).toBeVisible();
  await page.keyboard.press('Escape');
  await expect(page.locator('h1')).toHaveText('No dead letter waits for a redrive');
  expect(await consume(broker, member, 10)).toHaveLength(3);

  await reject(10, '<b>unknown</b> airport');
  await expect(page.getByText('failed again after 1 redrive')).toBeVisible();
});

test('the server page shows the node and its metrics', async ({ page, broker }) => {
  await broker.feed('flights', { count: 1 });
  await joinGroup(broker, 'board', 'board-a', 'flights');
  await page.goto('/ui/server');
  await expect(page.locator('h1')).toContainText('runs on 1 node');
  await expect(page.getByText(/^commit [0-9a-f]{8}$/)).toBeVisible();
  await expect(page.getByText(/^feature level \d+$/)).toBeVisible();
  await expect(page.getByRole('row', { name: 'Group members 1' })).toBeVisible();
  await page.getByLabel('Search metrics').fill('compaction');
  await expect(page.getByRole('row', { name: 'Group members' })).toBeHidden();
  await expectAccessible(page);
});
