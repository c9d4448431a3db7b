// Windows of the real feed, the form, and the operation of processors.
import { readFileSync } from 'node:fs';
import { expect, expectAccessible, test } from './harness';
import { HOUR_MS, QUAKES, SECOND_VERSION, startByNetwork } from './harness/scenes';
import { confirm } from './harness/users';

/** What the processor by-network must compute, as a plain loop. */
function countByNetwork() {
  const counts = new Map<string, number>();
  let streamTime = 0;
  let late = 0;
  for (const { network, time } of QUAKES.filter(({ kind }) => kind === 'earthquake')) {
    streamTime = Math.max(streamTime, time);
    const start = time - (time % (6 * HOUR_MS));
    const window = `${network}, ${new Date(start).toISOString().slice(0, 16).replace('T', ' ')}`;
    if (start + 30 * HOUR_MS <= streamTime) late += 1;
    else counts.set(window, (counts.get(window) ?? 0) + 1);
  }
  return { counts, late };
}

test('open and closed windows have the counts of the feed, and a window is explained', async ({
  page,
  broker,
}) => {
  const { counts, late } = countByNetwork();
  await broker.createTopic('earthquakes');
  await startByNetwork(broker);
  await page.goto('/ui/processors');
  await expect(page.getByRole('cell', { name: 'count, tumbling 6 h' })).toBeVisible();
  await expectAccessible(page);
  await page.getByRole('link', { name: 'by-network' }).click();
  await expect(page.getByText('No values yet')).toBeVisible();

  await broker.feed('earthquakes');
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(/1,707 passed on.*1,679 passed on/s);
  await expect(page.getByRole('link', { name: `${late} late`, exact: true })).toBeVisible();
  await page.getByLabel('Start of the key').fill('ak');
  const expected = [...counts].filter(([window]) => window.startsWith('ak')).sort();
  await expect(page.getByRole('option').locator('title')).toHaveText(
    expected.map(([window, count]) => new RegExp(`^${window} to .*: ${count}$`)),
  );

  const explanation = page.getByRole('region', { name: 'Explanation' });
  await page.getByRole('option', { name: 'ak, 2018-02-06 06:00 to 12:00, open' }).click();
  await page.keyboard.press('ArrowRight');
  await expect(explanation).toContainText('ak, 2018-02-06 12:00 to 18:00');
  await expect(explanation).toContainText(`${counts.get('ak, 2018-02-06 12:00')} records made this value`);
  await expect(explanation).toContainText('they give the same value');
  await expectAccessible(page);

  await page.getByLabel('Start of the key').fill('ci');
  await page.getByRole('option', { name: 'ci, 2018-02-03 06:00 to 12:00, closed' }).click();
  await expect(explanation).toContainText('from this time came late');
  await page.getByRole('link', { name: 'Tasks' }).click();
  await expect(page.getByRole('row', { name: /^earthquakes 0 1,707 0/ })).toBeVisible();
  await expectAccessible(page);

  await page.getByRole('link', { name: 'Overview' }).click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText('Everything is running');
  await expect(page.getByRole('link', { name: '1 processor has a warning' })).toHaveAttribute(
    'href',
    '/ui/processors/by-network',
  );
});

test('the form and the JSON agree, and a processor is created, replaced, reset and deleted', async ({
  page,
  broker,
}) => {
  await broker.produce(
    'orders',
    ['9007199254740993', '2'].map((cents) => ({ key: 'ada', value_text: `{"cents":${cents}}` })),
  );
  await page.goto('/ui/processors?new=1');
  const json = page.getByRole('textbox', { name: 'Definition' });
  await json.fill('{"sources":[{"topic":"order"}],"sink":{"topic":"totals"}}');
  await expect(page.getByLabel('Sink topic')).toHaveValue('totals');
  await page.getByLabel('Name').fill('total');
  await page.getByLabel('Compute').selectOption('sum');
  await page.getByLabel('Of the field').fill('/cents');
  await expect(json).toContainText('"json": "/cents"');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('Source topic')).toHaveAttribute('aria-invalid', 'true');
  await page.getByLabel('Source topic').fill('orders');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('Rows')).toContainText('9007199254740995');
  await expectAccessible(page);
  await page.getByRole('button', { name: 'Create processor' }).click();
  const values = page.getByRole('list', { name: 'Values by key' });
  await expect(values).toHaveText('ada 9007199254740995');
  await expectAccessible(page);

  await page.getByRole('link', { name: 'Edit' }).click();
  await page.getByLabel('Compute').selectOption('min');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByText('1 row would differ')).toBeVisible();
  await page.getByRole('button', { name: 'Replace definition' }).click();
  await page.getByRole('button', { name: 'Reset and replace' }).click();
  await confirm(page, 'total', 'Discard the state');
  await expect(values).toHaveText('ada 2');

  await page.getByRole('button', { name: 'Pause' }).click();
  await expect(page.getByText('paused', { exact: true })).toBeVisible();
  await page.getByRole('button', { name: 'Reset' }).click();
  await expect(page.getByRole('dialog')).toContainText(/reads 2 offsets again.*1 value will be lost/s);
  await confirm(page, 'total', 'Reset total');
  await expect(page.getByText('No values yet')).toBeVisible();
  await page.getByRole('button', { name: 'Resume' }).click();
  await expect(values).toHaveText('ada 2');

  await page.getByRole('button', { name: 'Delete' }).click();
  await confirm(page, 'total', 'Delete processor');
  await expect(page.getByText('No processors yet')).toBeVisible();
});

test('a dropped document keeps its fields, and a warning is shown by the dry run, the page and the list', async ({
  page,
  broker,
}) => {
  await broker.produce('clicks', [{ value: { user: 'ada', t: 1_767_225_605 } }]);
  const document = {
    sources: [{ topic: 'clicks' }],
    timestamp: { json: '/time', unit: 's' },
    group_by: { json: '/user.id', of: 'value' },
    window: { tumbling: { size_ms: 86_400_000, offset_ms: -3_600_000 } },
    aggregate: { count: {} },
    sink: { topic: 'counts' },
  };
  await page.goto('/ui/processors?new=1');
  const dataTransfer = await page.evaluateHandle(
    (bytes) => {
      const transfer = new DataTransfer();
      transfer.items.add(new File([new Uint8Array(bytes)], 'count.json'));
      return transfer;
    },
    [...Buffer.from(`\uFEFF${JSON.stringify(document)}`, 'utf16le')],
  );
  await page.getByRole('textbox', { name: 'Definition' }).dispatchEvent('drop', { dataTransfer });
  await expect(page.getByLabel('Offset')).toHaveValue('-1 h');
  await page.getByLabel('Name').fill('count');
  await page.getByLabel('Start at').fill('2020-01-01');
  await page.getByLabel('Event time').clear();
  await page.getByLabel('Event time').fill('/t');
  await expect(page.getByLabel('Unit of the time')).toHaveValue('s');
  await page.getByRole('button', { name: 'Dry run' }).click();
  const warning = page.getByRole('note', { name: 'Warning' });
  await expect(warning).toContainText(/\/user\.id.*offset 0/);

  await page.getByRole('button', { name: 'Create processor' }).click();
  await page.getByRole('button', { name: 'Pause' }).waitFor();
  await expect(warning).toContainText(/\/user\.id.*offset 0/);
  expect(await broker.request('GET', '/v1/processors/count')).toMatchObject({
    document: { ...document, timestamp: { json: '/t', unit: 's' } },
  });
  await page.getByRole('button', { name: 'Pause' }).click();
  await expect(page.getByText('paused', { exact: true })).toBeVisible();
  await expect(warning).toContainText('/user.id');
  await expectAccessible(page);
  await page.goto('/ui/processors');
  await expect(page.getByRole('link', { name: 'with a warning' })).toBeVisible();
});

test('the grace period is empty until final rows require it, and shared time keeps its value', async ({
  page,
  broker,
}) => {
  const minute = Date.UTC(2026, 0, 1);
  await broker.produce('pings', [
    { key: 'a', value: { t: minute + 120_000 } },
    { value: { t: minute } },
    { value: { t: minute + 1 } },
  ]);
  await page.goto('/ui/processors?new=1&source=pings');
  const json = page.getByRole('textbox', { name: 'Definition' });
  const grace = page.getByLabel('Grace');
  const streamTime = page.getByLabel('Stream time');
  await page.getByLabel('Name').fill('vans');
  await page.getByLabel('Event time').fill('/t');
  await page.getByLabel('Compute').selectOption('count');
  await page.getByLabel('Kind of window').selectOption('tumbling');
  await page.getByLabel('Size').fill('1 min');
  await page.getByLabel('Sink topic').fill('counts');
  await expect(grace).toHaveValue('');
  await expect(grace).toHaveAccessibleDescription(/24 h of real time/);
  await expect(streamTime).toHaveValue('false');
  await expect(json).not.toContainText('grace_ms');
  await page.getByRole('button', { name: 'Create processor' }).click();
  await page.getByRole('option', { name: 'NULL, 2026-01-01 00:00 to 00:01, open: 2' }).click();
  await expect(page.getByRole('region', { name: 'Explanation' })).toContainText(
    /NULL, .*2 records made this value/s,
  );
  await expectAccessible(page);

  await page.getByRole('link', { name: 'Edit' }).click();
  await expect(grace).toHaveValue('');
  await page.getByLabel('Write a row').selectOption('final');
  await expect(grace).toHaveAttribute('aria-invalid', 'true');
  await expect(grace).toHaveAccessibleDescription(/State how long/);
  await expect(streamTime).toHaveValue('true');
  await expect(json).not.toContainText('shared_time');
  await grace.fill('0 s');
  await expect(grace).toHaveAttribute('aria-invalid', 'false');
  await streamTime.selectOption('false');
  await page.getByRole('button', { name: 'Replace definition' }).click();
  await expect(page.getByText('version 2', { exact: true })).toBeVisible();
  await page.getByRole('link', { name: 'Edit' }).click();
  await expect(grace).toHaveValue('0');
  await expect(streamTime).toHaveValue('false');
});

test('the rows of a faulty aggregator need a rollback, and no redrive', async ({ page, broker }) => {
  async function putAggregator(value: string) {
    const script = `aggregator({ zero: () => 0, add: (sum, { value }) => sum + value, value: ${value} })`;
    await broker.request('PUT', '/v1/modules/sum?activate=true', script, {
      'Content-Type': 'text/javascript',
    });
  }
  await putAggregator("() => { throw new Error('broken') }");
  await broker.produce('sales', [{ key: 'a', value: 5 }]);
  await broker.createTopic('sums');
  await broker.request('PUT', '/v1/processors/sums', {
    sources: [{ topic: 'sales' }],
    window: { tumbling: { size_ms: HOUR_MS } },
    aggregate: { module: 'sum' },
    sink: { topic: 'sums' },
  });
  await page.goto('/ui/processors/sums');
  await page.getByRole('link', { name: 'Errors and log' }).click();
  await expect(page.getByText('they reach the sink by themselves')).toBeVisible();
  await expect(page.getByText('not for a redrive')).toBeVisible();
  await expect(page.getByRole('link', { name: 'Open them to redrive' })).toHaveCount(0);
  await expectAccessible(page);

  await putAggregator('(sum) => sum');
  await expect
    .poll(() => broker.request('GET', '/v1/topics/sums/records?from=earliest'))
    .toMatchObject({ records: [{ value: { key: 'a', value: 5 } }] });
});

test('a failed processor shows the reason and the record', async ({ page, broker }) => {
  await broker.request('PUT', '/v1/modules/rounded', readFileSync(SECOND_VERSION));
  await broker.feed('earthquakes', { count: 3 });
  await broker.produce('earthquakes', [{ value: { magnitude: '<i>high</i>' } }]);
  await broker.createTopic('strong');
  await broker.request('PUT', '/v1/processors/strong', {
    sources: [{ topic: 'earthquakes' }],
    steps: [{ transform: { module: 'rounded', config: { at_least: 4 } } }],
    sink: { topic: 'strong' },
    on_error: { then: 'pause' },
  });
  await page.goto('/ui/processors/strong');
  await expect(page.locator('h1')).toHaveText('strong has failed');
  await expect(page.getByRole('main').getByRole('alert')).toContainText('the magnitude is not a number');
  await expect(page.getByRole('article')).toContainText('"<i>high</i>"');
  await expect(page.getByRole('cell', { name: 'us2000crl8', exact: true })).toBeVisible();
  await page.getByRole('link', { name: 'Errors and log' }).click();
  await expect(page.getByRole('group', { name: 'Log' })).toContainText('magnitude');
  await expectAccessible(page);
});
