// The example chat with its own server.
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test as base } from './harness';
import { runExample } from './harness/examples';

const test = base.extend<{ chat: string }>({
  serve: '--auth=on',
  chat: ({ broker }, use) => runExample(broker, 'chat', use),
  otherOrigins: ({ chat }, use) => use([chat]),
});

async function send(page: Page, body: string) {
  await page.getByLabel('Message', { exact: true }).fill(body);
  await page.getByRole('button', { name: 'Send' }).click();
  await expect(page.locator('#pending li')).toHaveCount(0);
  // The pending message leaves only when the list has the stored one.
  expect(await page.locator('#messages p').last().textContent()).toBe(body);
}

test('two people see their rooms, unread counts, likes, and who is online', async ({
  page: ana,
  context,
  broker,
  chat,
}) => {
  const ben = await context.newPage();
  await ana.goto(`${chat}/?as=ana#lunch`);
  await expect(ana.locator('#people li')).toHaveText(['Ana online', 'Ben', 'Cai']);
  await ben.goto(`${chat}/?as=ben`);
  await expect(ana.locator('#people li')).toHaveText(['Ana online', 'Ben online', 'Cai']);

  await send(ana, 'Soup <b>or</b> salad?');
  await send(ana, 'At noon');
  await expect(ana.locator('#rooms li')).toHaveText(['general', 'hiring', 'lunch']);
  await expect(ben.locator('#rooms li')).toHaveText(['general', 'lunch 2']);
  await ben.getByRole('link', { name: 'lunch' }).click();
  await expect(ben.locator('#messages p')).toHaveText(['Soup <b>or</b> salad?', 'At noon']);
  await expect(ben.locator('#rooms li')).toHaveText(['general', 'lunch']);

  await Promise.all([ana, ben].map((page) => page.locator('.like').first().click()));
  await ana.getByRole('button', { name: 'Delete' }).last().click();
  await broker.runSql("UPDATE chat_people SET name = 'Ana Lu' WHERE id = 'ana'");
  await expect(ben.locator('#messages').locator('b, button:visible')).toHaveText(['Ana Lu', 'Like 2']);
  await expectAccessible(ana);

  const older = Array.from(
    { length: 55 },
    (_, n) => `('m${n}', 'lunch', 'ana', 'old ${n}', '2026-01-01', 0)`,
  );
  await broker.runSql(`INSERT INTO chat_messages VALUES ${older.join(', ')}`);
  await expect(ben.locator('#messages li')).toHaveCount(50);
  await ben.getByRole('button', { name: 'Show older messages' }).click();
  await expect(ben.locator('#messages li')).toHaveCount(56);

  await broker.runSql("DELETE FROM chat_members WHERE member = 'ben' AND room <> 'general'");
  await expect(ben.locator('#rooms li, #messages li')).toHaveText(['general']);
  await send(ana, 'Salad');
  await expect(ben.locator('#messages li')).toHaveCount(0);
  await expect(ben.getByRole('status')).toHaveText('Live');
});
