// Measures the dashboard and prints the results. No time is asserted. Use a release build and a quiet machine.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, readFeed, test } from '../browser/harness';
import { recordRows } from '../browser/harness/records';

const LOADS = 5;
const SECONDS = 10;
const BATCH_RECORDS = 500;
const BATCH_MS = 100;

test.use({ contextOptions: { reducedMotion: 'no-preference' } });

test('time until a page shows records and is idle, with an empty cache', async ({ browser, broker }) => {
  await broker.feed('earthquakes');
  for (const [path, selector] of [
    ['/', '[aria-label="Newest records"] a'],
    ['/ui/topics/earthquakes', 'tbody tr'],
  ] as const) {
    const times = [];
    for (let load = 0; load < LOADS; load += 1) {
      const page = await browser.newPage();
      await page.goto(broker.url + path, { waitUntil: 'commit' });
      times.push(
        await page.evaluate(async (wanted) => {
          while (!document.querySelector(wanted)) await new Promise(requestAnimationFrame);
          await new Promise((resolve) => requestIdleCallback(resolve));
          return Math.round(performance.now());
        }, selector),
      );
      await page.close();
    }
    console.log(`${path} is interactive after ${times.sort((a, b) => a - b).join(', ')} ms`);
  }
});

test('long tasks while 5,000 records a second arrive', async ({ page, broker }) => {
  const batch = readFeed('earthquakes')
    .slice(0, BATCH_RECORDS)
    .map((line) => ({ value_text: line }));
  await broker.produce('fast', batch);
  await page.goto('/ui/topics/fast');
  await expect(recordRows(page).first()).toBeVisible();
  const tasks = await page.evaluateHandle(() => {
    const durations: number[] = [];
    new PerformanceObserver((list) =>
      durations.push(...list.getEntries().map(({ duration }) => duration)),
    ).observe({ type: 'longtask' });
    return durations;
  });

  const devtools = await page.context().newCDPSession(page);
  await devtools.send('Performance.enable', { timeDomain: 'threadTicks' });
  const batches = (SECONDS * 1000) / BATCH_MS;
  const startedAt = performance.now();
  await Promise.all(
    Array.from({ length: batches }, (_, index) =>
      sleep((index + 1) * BATCH_MS).then(() => broker.produce('fast', batch)),
    ),
  );
  await expect(page.locator('#row-0')).toContainText(`0:${(batches + 1) * BATCH_RECORDS - 1}`);
  const rate = Math.round((batches * BATCH_RECORDS * 1000) / (performance.now() - startedAt));
  const { metrics } = await devtools.send('Performance.getMetrics');
  console.log(
    `the page used ${metrics.find(({ name }) => name === 'TaskDuration')?.value.toFixed(1)} s of CPU time`,
  );
  const durations = await tasks.jsonValue();
  console.log(
    `${rate} records/s reached the table; ${durations.length} tasks took over 50 ms: [${durations.join(', ')}]`,
  );
});

test.describe(() => {
  test.use({ serve: '--demo' });
  test('CPU time of the broker for viewers of the overview', async ({ browser, broker }) => {
    await expect(() => broker.request('GET', '/v1/modules/weighted-assignor')).toPass();
    // With a topic of the user, the overview replaces the first-run page.
    await broker.createTopic('orders');
    const pages = [];
    for (const viewers of [0, 1, 10]) {
      while (pages.length < viewers) {
        const page = await browser.newPage({ reducedMotion: 'reduce' });
        await page.goto(broker.url);
        await expect(page.getByRole('main')).toContainText('Records in');
        pages.push(page);
      }
      const before = broker.readCpuMs();
      await sleep(SECONDS * 1000);
      console.log(`${viewers} viewers: ${(broker.readCpuMs() - before) / SECONDS} ms of CPU time a second`);
    }
    await Promise.all(pages.map((page) => page.close()));
  });
});
