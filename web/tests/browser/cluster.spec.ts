// Several nodes.
import { Broker, expect, expectAccessible, test } from './harness';

test('a node that is down shows on the overview, the server and the topic until it returns', async ({
  page,
  broker,
}) => {
  const second = new Broker(['--join', new URL(broker.url).host]);
  try {
    await second.start();
    await broker.createTopic('orders', 2);
    await second.stop('SIGTERM');

    await page.goto('/');
    await expect(page.locator('h1')).toContainText('2 partitions have a replica that is not in sync');
    await page.getByRole('link', { name: 'See why' }).click();
    await expect(page.getByRole('row', { name: 'Node 1 running' })).toContainText('controller');
    await expect(page.getByRole('row', { name: 'Node 2 down' })).toBeVisible();
    await expectAccessible(page);

    await page.getByRole('link', { name: /orders.*partition 0/ }).click();
    const partitions = page.getByRole('table', { name: 'Partitions', exact: true });
    await expect(partitions).toContainText('2 not in sync');
    await second.start();
    await expect(partitions).not.toContainText('not in sync');
  } finally {
    await second.remove();
  }
});
