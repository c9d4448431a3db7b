// The editor of scripts, for a user who may use only the names of a team. One test has all scripts, because each broker
// compiles the interpreter.
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test, type Broker } from './harness';
import { createToken, logIn } from './harness/logins';
import { consume, joinGroup, QUAKES } from './harness/scenes';

test.use({ serve: '--auth=on' });

const NEW = '/ui/modules?new=1';
const START_MS = Date.UTC(2026, 0, 1);
const STRONG = QUAKES.slice(0, 90).filter(({ magnitude }) => magnitude >= 2).length;
/** The key, the partition, the second and the amount. The last one is late if the first minute has no grace period. */
const SALES = [
  ['ana', 0, 0, 60],
  ['ana', 0, 10, 60],
  ['ben', 1, 20, 30],
  ['ana', 0, 130, 6],
  ['ana', 0, 30, 600],
] as const;

test('each kind of script shows what it does while it is typed, and is put to use with one click', async ({
  page,
  broker,
}) => {
  const { token } = await createToken(broker, 'ana', 'develop', 'team.');
  await page.goto('/ui/modules');
  await logIn(page, token, 'ana');
  expect(broker.readCompilations()).toEqual({});

  // Without a topic, the editor cannot run the author's text.
  const prepared = page.waitForResponse(/dry-run/, { timeout: 400_000 });
  await page.getByRole('link', { name: 'Write a script' }).click();
  expect((await prepared).status()).toBe(200);
  const compilations = broker.readCompilations();
  expect(Object.keys(compilations)).toHaveLength(2);

  await broker.createTopic('team.quakes', 3);
  await broker.feed('earthquakes', { topic: 'team.quakes', count: 90 });
  await broker.createTopic('team.sales', 4);
  await broker.produce(
    'team.sales',
    SALES.map(([key, partition, second, amount]) => ({
      key,
      partition,
      timestamp: START_MS + 1000 * second,
      value: { amount },
    })),
  );

  for (const step of [
    tryTransform,
    useKeysAndDrafts,
    changeTransform,
    tryPartitioner,
    tryAssignor,
    tryAggregator,
    tryStateful,
    computeOutputs,
  ])
    await test.step(step.name, () => step(page, broker));
  expect(broker.readCompilations()).toEqual(compilations);
});

test('the editor prepares no interpreter for a user who may not write scripts', async ({ page, broker }) => {
  const dryRuns: string[] = [];
  page.on('request', (request) => {
    if (request.url().endsWith('/dry-run')) dryRuns.push(request.url());
  });
  const { token } = await createToken(broker, 'ben', 'monitor');
  await page.goto('/ui/modules');
  await logIn(page, token, 'ben');
  await page.goto(NEW);
  const { editor, results } = partsOf(page);
  await expect(editor).toBeVisible();
  await expect(results).toContainText('There are no records to try it on');
  expect(dryRuns).toEqual([]);
});

function partsOf(page: Page) {
  return {
    title: page.locator('h1'),
    editor: page.getByRole('textbox', { name: 'JavaScript' }),
    results: page.getByRole('region', { name: 'Results' }),
    wrongLine: page.locator('.cm-wrong-line'),
  };
}

function keeping(condition: string): string {
  return `export default filter({\n  keep: ({ value, offset }) => ${condition},\n});`;
}

/** Opens the editor with the template of a world, on the sales. */
async function begin(page: Page, world: string) {
  await page.goto(`${NEW}&topic=team.sales`);
  await page.getByRole('button', { name: world }).click();
  return partsOf(page);
}

async function saveAs(page: Page, name: string, button: string) {
  await page.getByLabel('Module name').fill(name);
  await page.getByRole('button', { name: button }).click();
}

async function tryTransform(page: Page, broker: Broker) {
  const { title, editor, results, wrongLine } = partsOf(page);
  await page.goto(NEW);
  await expect(title).toHaveText('The script passes 90 of 90 records');
  await expect(page.getByLabel('Output of the script')).toContainText('checked');
  await expect(page.getByLabel('Output of the script').locator('.marked')).toHaveText(['true']);

  await editor.fill(keeping('value.magnitude >='));
  await expect(title).toHaveText('The script does not start');
  await expect(wrongLine).toContainText('value.magnitude >=');
  await editor.fill(keeping('offset !== 5 || value.size.metres'));
  await expect(title).toHaveText('The script fails on 3 of 90 records');
  await expect(wrongLine).toContainText('value.size.metres');
  await expect(results).toContainText('Partition 0, offset 5');
  await expectAccessible(page);

  // Only the first record with the loop reaches the time limit.
  const response = page.waitForResponse(/dry-run/);
  await editor.fill(keeping('{ while (offset >= 5); return true; }'));
  const { failed } = (await (await response).json()) as { failed: { reason: string }[] };
  expect(failed.filter(({ reason }) => !reason.startsWith('not called'))).toMatchObject([{ input: 5 }]);
  await expect(title).toHaveText('The script was stopped');

  await editor.fill(keeping('value.magnitude >= 2'));
  await expect(title).toHaveText(`The script passes ${STRONG} of 90 records`);
  await expect(wrongLine).toBeHidden();
  expect(await broker.request('GET', '/v1/modules')).toMatchObject({ modules: [] });
}

async function useKeysAndDrafts(page: Page) {
  const { title, editor } = partsOf(page);
  await page.getByRole('link', { name: 'Open in team.quakes' }).click();
  await expect(editor).toBeHidden();
  await page.goBack();
  await page.getByRole('button', { name: 'assignor' }).click();
  await page.reload();
  await page.getByRole('button', { name: 'transform' }).click();
  await expect(editor).toContainText('value.magnitude >= 2');
  await expect(title).toHaveText(`The script passes ${STRONG} of 90 records`);

  await page.getByRole('button', { name: 'assignor' }).focus();
  await page.keyboard.press('Tab');
  await expect(editor).toBeFocused();
  await page.keyboard.press('Tab');
  await expect(editor).not.toBeFocused();
  await editor.fill('');
  for (const [typed, option] of [
    ['murm', 'murmur2'],
    ['(value.dep', 'depth_km'],
  ] as const) {
    await page.keyboard.type(typed);
    await expect(page.getByRole('option', { name: option })).toBeVisible();
    // The list ignores keys for 75 ms after it has opened.
    await page.waitForTimeout(100);
    await page.keyboard.press('Tab');
  }
  await page.keyboard.press('Tab');
  await expect.poll(() => editor.textContent()).toBe('  murmur2(value.depth_km)');
  await page.keyboard.press('Escape');
  await page.keyboard.press('Tab');
  await expect(editor).not.toBeFocused();

  const opened = page.context().waitForEvent('page');
  await page.getByRole('main').getByRole('link', { name: 'Manual' }).click();
  const manual = await opened;
  await manual.getByRole('link', { name: 'Contents' }).click();
  await manual.getByRole('link', { name: 'Aggregators', exact: true }).click();
  await expect(manual.locator('h1')).toHaveText('Writing an aggregator');
  await manual.close();
}

async function changeTransform(page: Page, broker: Broker) {
  const { title, editor } = partsOf(page);
  await editor.fill(keeping('value.magnitude >= 2'));
  await saveAs(page, 'team.strong', 'Save the module');
  await expect(title).toHaveText(`Version 1 passes ${STRONG} of 90 records`);
  await page.getByRole('link', { name: 'Edit the script' }).click();
  await expect(title).toHaveText('The script gives the same result for 90 records');
  await editor.fill(keeping('true'));
  await expect(title).toHaveText(`The script gives a different result for ${90 - STRONG} of 90 records`);
  await page.getByRole('button', { name: 'Activate with a trial' }).click();
  await page.getByRole('button', { name: 'Begin the trial' }).click();
  await expect(page.getByRole('link', { name: /Version 2.*active/ })).toBeVisible();
  expect(await broker.request('GET', '/v1/modules/team.strong')).toMatchObject({
    trial: { version: 2, previous: 1, state: 'running' },
  });
}

async function tryPartitioner(page: Page, broker: Broker) {
  const { title, editor, results } = await begin(page, 'partitioner');
  await expect(title).toContainText('of 4 partitions');
  await editor.fill('partitioner({ partition: () => 1 })');
  await expect(title).toHaveText('The script uses 1 of 4 partitions, and moves 1 of 2 keys');
  await expect(results.getByRole('button', { name: 'Partition 1: 100 %, today 20 %' })).toBeVisible();
  await expect(results.getByRole('row').nth(1)).toHaveText(/ana\s*80 %\s*0 →\s*1/);
  await expectAccessible(page);

  await page.getByLabel('Module name').fill('team.strong');
  await expect(page.getByRole('alert')).toContainText('The module team.strong exists');
  await expect(page.getByRole('button', { name: 'Use for the topic' })).toBeDisabled();
  await saveAs(page, 'team.one', 'Use for the topic');
  await expect(page).toHaveURL(/topics\/team.sales/);
  await expect(page.getByText('This topic uses the partitioner team.one')).toBeVisible();
  expect(await broker.request('GET', '/v1/topics/team.sales')).toMatchObject({
    config: { partitioner: 'module:team.one' },
  });
}

async function tryAssignor(page: Page, broker: Broker) {
  await consume(broker, await joinGroup(broker, 'team.billing', 'first', 'team.sales'), 1);
  const { title, editor, results } = await begin(page, 'assignor');
  await page.getByLabel('Group', { exact: true }).selectOption('a new group');
  await expect(title).toHaveText('The script assigns 4 partitions to 3 members');
  await expect(results.getByRole('row', { name: 'member-1' })).toHaveText(/0\s*3\s*4/);
  await expect(results).toContainText(/Moves if one leaves\s*2\s*1 needless/);
  await results.getByRole('button', { name: 'One joins' }).click();
  await expect(results.getByRole('row', { name: 'new-member' })).toContainText('→');
  await expectAccessible(page);

  // These tests have no Kafka client, so the description of the group gets the field of a classic one.
  const classic = { protocol: 'stream', module_obstacle: 'the members use Kafka Streams' };
  const group = (await broker.request('GET', '/v1/groups/team.billing')) as object;
  await page.route('**/v1/groups/team.billing', (route) => route.fulfill({ json: { ...group, classic } }));
  await page.getByLabel('Group', { exact: true }).selectOption('team.billing');
  await expect(
    page.getByText('does not use an assignor script: the members use Kafka Streams'),
  ).toBeVisible();
  await page.unroute('**/v1/groups/team.billing');
  await expect(title).toHaveText('The script assigns 4 partitions to 1 member');
  await editor.fill(
    'assignor({ assign: () => [[0, 1, 2, 3].map((partition) => ({ topic: 0, partition }))] })',
  );
  await expect(title).toHaveText('The script fails when a member joins');
  await page.getByRole('button', { name: 'Discard' }).click();
  await saveAs(page, 'team.turns', 'Use for the group');
  await expect(page.getByRole('main')).toContainText('module:team.turns');
}

async function tryAggregator(page: Page, broker: Broker) {
  const { title, editor, results } = await begin(page, 'aggregator');
  await expect(title).toHaveText('The script computes 3 windows for 2 groups');
  await editor.fill(`aggregator({ zero: () => 0, add: (sum, { value }) => sum + value.amount,
    value: (sum, { window }) => (sum * 1000) / (window.endMs - window.startMs) })`);
  await expect(results.getByRole('option', { name: /^ana, \S+ 00:00 to 00:01, open: 12\b/ })).toBeVisible();
  await page.getByLabel('Grace').selectOption('0 s');
  await results.getByRole('option', { name: /^ana, \S+ 00:00 to 00:01, closed: 2\b/ }).click();
  await expect(page.getByLabel('Selected value')).toContainText('Without 1 late record: 0:3');
  await expectAccessible(page);
  await page.getByLabel('Group by').selectOption('all');
  await page.getByLabel('Grace').selectOption('24 h of real time');
  await expect(results.getByRole('option', { name: /open: 12.5/ })).toBeVisible();

  await saveAs(page, 'team.rate', 'Create the processor');
  await expect(page.getByRole('option', { name: /open: 12.5/ })).toBeVisible();
  await expect(page).toHaveURL(/processors\/team.rate/);
  await broker.request('GET', '/v1/topics/team.rate-out');
  expect(JSON.stringify(await broker.request('GET', '/v1/processors/team.rate'))).not.toContain('grace_ms');
  await page.goto('/ui/modules/team.rate?edit=1');
  await expect(title).toHaveText('The script computes 2 windows for 1 group');

  // Each earthquake has its own key.
  await page.goto(`${NEW}&topic=team.quakes`);
  await page.getByRole('button', { name: 'aggregator' }).click();
  await expect(page.getByLabel('Group by')).toHaveValue('/network');
}

async function tryStateful(page: Page, broker: Broker) {
  const { title, editor, results } = await begin(page, 'stateful');
  await expect(title).toHaveText('The script writes 2 records, and keeps 1 key');
  await expect(results.getByLabel('Keys').getByRole('row', { name: 'ana' })).toHaveText(
    /2\s*2026-01-01 00:03:10/,
  );
  await expectAccessible(page);
  await results.getByRole('button', { name: 'To the next timer' }).click();
  await expect(title).toHaveText('The script writes 3 records, and keeps 0 keys');
  await results.getByRole('button', { name: 'Back to the last record' }).click();

  await editor.fill(
    'stateful({ handle: ({ time, record }) => ({ timer: time + 600_000, state: record.value }) })',
  );
  await expect(title).toHaveText('The script fails in 2 timers');
  await editor.fill("stateful({ handle: () => ({ emit: [{ to: 'co' + 'py' }] }) })");
  await expect(title).toHaveText('The script writes 5 records, and keeps 0 keys');
  await saveAs(page, 'team.twice', 'Create the processor');
  await expect(page).toHaveURL(/processors\/team.twice/);
  await expect
    .poll(() => broker.request('GET', '/v1/topics/team.twice-out-copy/records?from=earliest'))
    .toMatchObject({ records: { length: 5 } });
}

async function computeOutputs(page: Page, broker: Broker) {
  const { title, editor, results } = await begin(page, 'transform');
  await editor.fill(
    "transform({ transform({ key }) { console.warn('mind', 'this'); return { emit: [{ to: key }] } } })",
  );
  await expect(title).toContainText('5 of 5 records');
  await expect(results.getByRole('listitem').filter({ hasText: /^mind this$/ })).toHaveCount(1);
  await page.getByLabel('Module name').fill('team.people');
  await expect(page.getByText('team.people-out-ben')).toBeVisible();
  await saveAs(page, 'team.people', 'Create the processor');
  await expect(page).toHaveURL(/processors\/team.people/);
  await expect
    .poll(() => broker.request('GET', '/v1/topics/team.people-out-ana/records?from=earliest'))
    .toMatchObject({ records: { length: 4 } });
  expect(await broker.request('GET', '/v1/processors/team.people')).toMatchObject({
    document: { sink: { format: 'json' } },
  });
}
