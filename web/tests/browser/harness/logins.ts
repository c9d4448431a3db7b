// Steps for a broker that needs a login, and a second server for the test's own pages.
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, type Page } from '@playwright/test';
import { test } from '.';
import type { Broker } from './broker';

/** Creates a principal with a token, and optionally the grants of a preset. */
export async function createToken(broker: Broker, principal: string, preset?: string, prefix = '') {
  if (preset) await broker.request('POST', '/v1/grants', { presets: [{ to: principal, preset, prefix }] });
  return broker.request<{ id: string; token: string }>('POST', '/v1/tokens', { principal });
}

/** Types a token into the login form, and waits until its principal is logged in. */
export async function logIn(page: Page, token: string, principal: string): Promise<void> {
  await page.getByLabel(/^(Operator token|Token)$/).fill(token);
  await page.keyboard.press('Enter');
  await expect(page.getByRole('button', { name: `Logged in as ${principal}` })).toBeVisible();
}

/** Its `site` has no handler yet. As `localhost`, browsers take it for another site than the broker's `127.0.0.1`. */
export const testWithSite = test.extend<{ site: { server: Server; url: string } }>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads the needed fixtures from the pattern.
  site: async ({}, use) => {
    const server = createServer().listen(0, 'localhost');
    await once(server, 'listening');
    await use({ server, url: `http://localhost:${(server.address() as AddressInfo).port}` });
    server.close().closeAllConnections();
  },
  otherOrigins: ({ site }, use) => use([site.url]),
});
