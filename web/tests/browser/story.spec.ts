// The whole story on the demo, only through the dashboard: upload a module, compare it on history, use it in a
// processor, see the windows, break it with a bad record, find the dead letter, fix the processor, redrive.
import type { Page } from '@playwright/test';
import { expect, test } from './harness';
import { QUAKES, SECOND_VERSION } from './harness/scenes';
import { KeyboardUser, MouseUser } from './harness/users';

test.use({ serve: '--demo' });

test.beforeEach(async ({ page, broker }) => {
  // The demo uploads its modules after the broker is ready.
  await expect(() => broker.request('GET', '/v1/modules/strong-quakes')).toPass();
  await page.goto('/');
  await expect(page.locator('h1')).toBeVisible();
});

test('the story works by keyboard alone', async ({ page }) => {
  await tellStory(page, new KeyboardUser(page));
});

test('the story works in dark mode', async ({ page }) => {
  await page.emulateMedia({ colorScheme: 'dark' });
  await tellStory(page, new MouseUser(page));
  await expect(page.locator('html')).toHaveCSS('background-color', 'rgb(12, 20, 19)');
});

test('the story continues without a reload after the broker is killed', async ({ page, broker }) => {
  await tellStory(page, new MouseUser(page), async () => {
    const notice = page.getByRole('banner').getByText('The broker does not respond');
    await broker.stop();
    await expect(notice).toBeVisible();
    await broker.start();
    await expect(notice).toBeHidden();
  });
});

async function tellStory(page: Page, user: MouseUser, inTheMiddle?: () => Promise<void>) {
  await test.step('compare and activate a module', () => activateModule(page, user));
  await test.step('use it in a processor', () => createProcessor(page, user));
  await inTheMiddle?.();
  await test.step('break it', () => produceBadRecord(page, user));
  await test.step('fix it', () => fixProcessor(page, user));
  await test.step('redrive', () => redrive(page, user));
}

async function activateModule(page: Page, user: MouseUser) {
  await user.open('strong-quakes', 'module');
  await user.choose(page.getByLabel('Topic', { exact: true }), 'earthquakes');
  await user.type(page.getByLabel('Config'), '{"at_least":2}');
  await page.keyboard.press('Enter');
  await user.upload(page.getByLabel('Drop a new .wasm file'), SECOND_VERSION);
  await expect(page.locator('h1')).toContainText('Version 2 gives a different result for');
  await user.press(page.getByRole('button', { name: 'Activate version 2' }));
}

async function createProcessor(page: Page, user: MouseUser) {
  await user.press(page.getByRole('link', { name: 'Use in a processor' }));
  await user.type(page.getByLabel('Name'), 'felt');
  await user.type(page.getByLabel('Event time'), '/time');
  await user.choose(page.getByLabel('Compute'), 'max');
  await user.type(page.getByLabel('Of the field'), '/magnitude');
  await user.type(page.getByLabel('Group by'), '/network');
  await user.choose(page.getByLabel('Kind of window'), 'tumbling');
  await user.type(page.getByLabel('Sink topic'), 'maxima');
  await user.press(page.getByRole('button', { name: 'Create processor' }));
  await expect(page.getByRole('option', { name: /^us, .* open/ }).first()).toBeVisible();
}

async function produceBadRecord(page: Page, user: MouseUser) {
  await user.open('Produce', 'page');
  await user.type(page.getByLabel('Topic', { exact: true }), 'earthquakes');
  await user.type(
    page.getByRole('textbox', { name: 'Value', exact: true }),
    JSON.stringify({ ...QUAKES[0], network: 'zz', magnitude: '6.14' }),
  );
  await user.press(page.getByRole('button', { name: /^Produce/ }));
  await expect(page.getByRole('main').getByRole('link', { name: /offset/ })).toBeVisible();

  await user.open('felt', 'processor');
  await user.press(page.getByRole('link', { name: '1 failed' }));
  await user.press(page.getByRole('link', { name: 'the magnitude is not a number' }));
  await expect(page.getByRole('article')).toContainText('"6.14"');
}

async function fixProcessor(page: Page, user: MouseUser) {
  await user.press(page.getByRole('link', { name: 'Edit' }));
  await user.type(page.getByLabel('Config'), '{"at_least":2,"accept_text":true}');
  await user.press(page.getByRole('button', { name: 'Dry run' }));
  await expect(page.getByText('1 row would differ')).toBeVisible();
  await user.press(page.getByRole('button', { name: 'Replace definition' }));
  await expect(page.getByText('version 2', { exact: true })).toBeVisible();
}

async function redrive(page: Page, user: MouseUser) {
  await user.open('Dead letters', 'page');
  await expect(page.locator('h1')).toHaveText('1 dead letter waits for a redrive');
  await user.press(page.getByRole('button', { name: 'Redrive' }));
  await expect(page.getByText('1 record will go to earthquakes.')).toBeVisible();
  await user.press(page.getByRole('button', { name: 'Start redrive' }));
  await expect(page.getByText('1 record sent, 0 not sent. The redrive has ended.')).toBeVisible();
  await page.keyboard.press('Escape');
  await expect(page.locator('h1')).toHaveText('No dead letter waits for a redrive');

  await user.open('felt', 'processor');
  await user.type(page.getByLabel('Start of the key'), 'zz');
  await expect(page.getByRole('option', { name: 'zz, 2018-01-31 02:00 to 03:00, open: 6.1' })).toBeVisible();
  await expect(page.getByRole('region', { name: 'Explanation' })).toContainText('1 record made this value');
}
