// The page that a program has at `/` if it was built without Node.js.
import { join } from 'node:path';
import { expect, expectAccessible, test } from './harness';
import { ROOT } from './harness/broker';

test('the plain page shows records live, with all digits and markup as text', async ({ page, broker }) => {
  // Chromium treats a page that the test serves as one from another network.
  await page.context().grantPermissions(['local-network-access']);
  for (const [address, file] of [
    ['/', 'plain.html'],
    ['/plain.js', 'plain.js'],
    ['/plain.css', 'plain.css'],
  ] as const) {
    await page.route(address, (route) =>
      route.fulfill({ path: join(ROOT, 'broker/protocols/http/src/routes/pages', file) }),
    );
  }
  await broker.feed('earthquakes', { count: 1 });
  await page.goto('/');
  await expect(page.getByRole('cell', { name: 'Skagway' })).toBeVisible();
  const value = '{"n":9007199254740993,"text":"<b>new</b>"}';
  await broker.produce('earthquakes', [{ value_text: value }]);
  await expect(page.getByRole('cell', { name: value })).toBeVisible();
  await expectAccessible(page);
});
