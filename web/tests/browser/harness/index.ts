// The `test` of all browser tests. Each test has its own broker, and fails if its page throws an error, violates the content
// security policy, or sends a request to another host.
import { join } from 'node:path';
import { AxeBuilder } from '@axe-core/playwright';
import { test as base, expect, type BrowserContext, type Page } from '@playwright/test';
import { Broker, ROOT } from './broker';

export { expect };
export { Broker, readFeed } from './broker';

interface Fixtures {
  /** More options of `levada serve`, such as `--demo`, with spaces between them. */
  serve: string;
  broker: Broker;
  /** The test's own servers to which its page may send requests too. */
  otherOrigins: string[];
}

export const test = base.extend<Fixtures>({
  serve: ['', { option: true }],
  otherOrigins: [[], { option: true }],

  broker: async ({ serve }, use, info) => {
    const broker = new Broker(serve.split(' ').filter(Boolean));
    try {
      await broker.start();
      await use(broker);
      if (info.status !== 'passed') await info.attach('log of the broker', { body: broker.log });
    } finally {
      await broker.remove();
    }
  },

  baseURL: ({ broker }, use) => use(broker.url),

  page: async ({ page, context, broker, otherOrigins }, use) => {
    if (process.env.LEVADA_DIST) await serveBuild(context, broker.url, process.env.LEVADA_DIST);
    const faults: string[] = [];
    page.on('pageerror', (error) => faults.push(error.stack ?? error.message));
    page.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) faults.push(message.text());
    });
    page.on('request', (request) => {
      const url = request.url();
      if (url.startsWith('http') && ![broker.url, ...otherOrigins].includes(new URL(url).origin))
        faults.push(`request to ${url}`);
    });
    await use(page);
    expect(faults).toEqual([]);
  },
});

/** Serves the pages from a folder, so that a change can be tested without a new build of the program. */
export async function serveBuild(context: BrowserContext, url: string, folder: string): Promise<void> {
  await context.grantPermissions(['local-network-access']);
  await context.route(`${url}/manual/**`, (route) =>
    route.fulfill({ path: join(ROOT, route.request().url().slice(`${url}/manual/`.length)) }),
  );
  await context.route(
    ({ origin, pathname }) => origin === url && /^\/($|ui\/|assets\/|client\/|examples\/)/.test(pathname),
    (route) => {
      const { pathname } = new URL(route.request().url());
      return route.fulfill({ path: join(folder, /^\/($|ui\/)/.test(pathname) ? 'index.html' : pathname) });
    },
  );
}

/** Checks the page with axe, narrow and dark, then wide and light. The page must not be wider than the window. */
export async function expectAccessible(page: Page): Promise<void> {
  for (const [width, colorScheme] of [
    [390, 'dark'],
    [1440, 'light'],
  ] as const) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    // A live page can change while axe reads it. A real violation is also there in the next attempt.
    await expect(
      async () => {
        expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
        const { violations } = await new AxeBuilder({ page })
          .setLegacyMode()
          .options({ resultTypes: ['violations'], preload: false })
          .analyze();
        expect(violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`))).toEqual([]);
      },
      `axe at ${String(width)} px, ${colorScheme}`,
    ).toPass({ timeout: 60_000, intervals: [500, 2000, 15_000] });
  }
}
