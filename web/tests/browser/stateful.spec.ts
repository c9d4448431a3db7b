// Stateful processors in the form and on their pages, and trials, with the real examples.
import { readFileSync } from 'node:fs';
import { expect, expectAccessible, test } from './harness';
import { createToken, logIn } from './harness/logins';
import { prepareOrders, SAGA, SCRIPTED, START_MS, uploadExample } from './harness/scenes';
import { KeyboardUser } from './harness/users';

test('a stateful module leads to the form, which tries and creates a processor with named sources and outputs', async ({
  page,
  broker,
}) => {
  await prepareOrders(broker);
  await uploadExample(broker, 'strong-quakes');
  await page.goto('/ui/modules/order-saga');
  await expect(page.getByText('A stateful module runs in a processor')).toBeVisible();
  await expectAccessible(page);
  await page.getByRole('link', { name: 'Create a stateful processor' }).click();
  await expect(page.getByLabel('Stateful module')).toHaveValue('order-saga');
  await expect(page.locator('#statefuls option')).toHaveCount(1);

  await page.getByLabel('Name', { exact: true }).fill('saga');
  await page.getByRole('button', { name: 'Add source' }).click();
  for (const [part, topic, name, key] of [
    ['Read', 'shop.orders', 'orders', '/id'],
    ['Source 2', 'bank', 'payments', '/order'],
  ] as const) {
    const source = page.getByRole('group', { name: part, exact: true });
    await source.getByLabel('Source topic').fill(topic);
    await source.getByLabel('Source name').fill(name);
    await source.getByLabel('Group by').fill(key);
  }
  await page.getByRole('group', { name: 'Source 2' }).getByLabel('Event time').fill('/at');
  await page.getByLabel('timeout_ms').fill('30 min');
  await page.getByLabel('Sink topic').fill('paid');
  await page.getByRole('button', { name: 'Add output' }).click();
  await page.getByLabel('Output topic').fill('unpaid');
  await page.getByLabel('Output name').fill('a/b');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('Output name')).toHaveAttribute('aria-invalid', 'true');
  await page.getByLabel('Output name').fill('problems');
  await page.getByLabel('A key expires after').fill('-1 d');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(page.getByLabel('A key expires after')).toHaveAttribute('aria-invalid', 'true');
  await page.getByLabel('A key expires after').fill('1 d');

  const rows = page.getByLabel('Rows').locator('tbody tr');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(rows).toHaveText([/to paid, key A-1.*"paid"/s]);
  await expect(page.getByRole('heading', { name: '2 keys would remain' })).toBeVisible();
  await page.getByLabel('Dry run until').fill('2026-01-01T13:00');
  await page.getByRole('button', { name: 'Dry run' }).click();
  await expect(rows).toHaveText([
    /to paid/,
    /to unpaid, key A-2.*"unpaid"/s,
    /to unpaid, key B-7.*"no-order"/s,
  ]);
  await expectAccessible(page);

  await page.getByRole('button', { name: 'Create processor' }).click();
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(
    /as orders, by \/id.*as payments, by \/order, time at \/at.*order-saga.*unpaid output problems/s,
  );
  expect(await broker.request('GET', '/v1/processors/saga')).toMatchObject({ document: SAGA });
  await page.getByRole('link', { name: 'Output', exact: true }).click();
  await expect(page.getByLabel('Newest records in paid')).toContainText('A-1');
  await expect(page.getByRole('heading', { name: 'Output problems: unpaid' })).toBeVisible();

  await page.goto('/ui/processors');
  await expect(page.getByRole('row', { name: /bank as payments.*unpaid as problems/ })).toBeVisible();
  await page.goto('/ui/topics/unpaid');
  await expect(page.getByText('output problems of saga')).toBeVisible();
  await page.goto('/');
  await expect(page.getByRole('group', { name: 'Data flow' })).toContainText(/payments.*problems/s);
});

test('the form changes only the field that the user edits', async ({ page, broker }) => {
  await prepareOrders(broker);
  await uploadExample(broker, 'dedupe');
  for (const topic of ['paid', 'unpaid']) await broker.createTopic(topic);
  const stateful = { ...SAGA.stateful, module: 'dedupe@1', config: { id: 'DIGITS' }, clock: 'wall' };
  const text = JSON.stringify({ ...SAGA, stateful, commit_interval_ms: 50 });
  await broker.request('PUT', '/v1/processors/saga', text.replace('"DIGITS"', '9007199254740993'));
  const { document } = await broker.request<{ document: typeof SAGA }>('GET', '/v1/processors/saga');

  await page.goto('/ui/processors/saga?edit=1');
  await expect(page.getByLabel('Timers follow')).toHaveValue('wall');
  await page.getByLabel('Grace').fill('5 s');
  await page.getByRole('button', { name: 'Replace definition' }).click();
  await expect(page.getByText('version 2', { exact: true })).toBeVisible();
  const stored = await (await page.request.get('/v1/processors/saga')).text();
  expect(stored).toContain('9007199254740993');
  expect((JSON.parse(stored) as { document: unknown }).document).toEqual({
    ...document,
    stateful: { ...document.stateful, grace_ms: 5000 },
  });
});

test('the form sorts records, shares time and allows large states, and late records are counted', async ({
  page,
  broker,
}) => {
  await uploadExample(broker, 'dedupe');
  for (const topic of ['in', 'out']) await broker.createTopic(topic);
  const document = { sources: [{ topic: 'in' }], stateful: { module: 'dedupe' }, sink: { topic: 'out' } };
  await broker.request('PUT', '/v1/processors/once', document);

  await page.goto('/ui/processors/once?edit=1');
  await page.getByLabel("Order of a key's records").selectOption('sorted by time');
  await page.getByLabel('Stream time').selectOption('one for all tasks');
  await page.getByLabel('Largest state of a key').fill('1048576');
  await page.getByRole('button', { name: 'Replace definition' }).click();
  await expect(page.getByText('version 2', { exact: true })).toBeVisible();
  expect(await broker.request('GET', '/v1/processors/once')).toMatchObject({
    document: { stateful: { sorted: true, shared_time: true, state_bytes_max: 1_048_576 } },
  });

  await broker.produce(
    'in',
    [START_MS + 1000, START_MS].map((timestamp) => ({ key: 'a', value: 1, timestamp })),
  );
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(
    /one time for all tasks, sorted, states up to.*1 unsorted/s,
  );
});

test('a key is found, and its state and timer follow the records', async ({ page, broker }) => {
  const user = new KeyboardUser(page);
  await uploadExample(broker, 'silence-alert');
  const keys = ['pump', 'pump-2', '<i>valve</i>', ...Array.from({ length: 9 }, (_, n) => `sensor-${n}`)];
  await broker.createTopic('beats');
  await broker.produce(
    'beats',
    keys.map((key) => ({ key, value: 1, timestamp: START_MS })),
  );
  await broker.createTopic('alerts');
  await broker.request('PUT', '/v1/processors/watch', {
    sources: [{ topic: 'beats' }],
    stateful: { module: 'silence-alert', config: { after_ms: 300_000 } },
    sink: { topic: 'alerts' },
  });

  await page.goto('/ui/processors/watch');
  const listed = page.getByRole('group', { name: 'Keys', exact: true }).getByRole('link');
  const selected = page.getByRole('region', { name: 'Selected key' });
  await expect(selected.getByRole('heading', { level: 2 })).toHaveText('<i>valve</i>');
  await user.press(page.getByRole('button', { name: 'Next' }));
  await expect(listed).toHaveText(['sensor-7', 'sensor-8']);
  await user.type(page.getByLabel('Start of the key'), 'pump');
  await expect(listed).toHaveText(['pump', 'pump-2']);
  await user.press(listed.last());
  await expect(selected).toContainText(/pump-2.*2026-01-01 12:05:00 5 min after stream time.*silent false/s);
  await expectAccessible(page);
  await page.getByLabel('Whole key').check();
  await expect(listed).toHaveText(['pump']);

  await broker.produce('beats', [{ key: 'pump', value: 1, timestamp: START_MS + 360_000 }]);
  await expect(selected).toContainText(/pump-2.*This key has no timer.*silent true/s);
  await page.goto('/ui/processors/watch?key="gone"');
  await expect(selected).toContainText('This key has no state and no timer.');
});

test('a state keeps its digits, and a key can have only a timer', async ({ page, broker }) => {
  await broker.request('PUT', '/v1/modules/scripted', readFileSync(SCRIPTED));
  await broker.produce('in', [
    { key: '', value_text: '{"state":{"value":9007199254740993}}', timestamp: START_MS },
    { key: 'later', value: { after_ms: 90_000 }, timestamp: START_MS },
  ]);
  await broker.createTopic('out');
  await broker.request('PUT', '/v1/processors/script', {
    sources: [{ topic: 'in' }],
    stateful: { module: 'scripted' },
    sink: { topic: 'out' },
  });
  await page.goto('/ui/processors/script');
  const selected = page.getByRole('region', { name: 'Selected key' });
  await page.getByRole('link', { name: 'later' }).click();
  await expect(selected).toContainText(/1 min 30 s after stream time.*This key has only a timer/s);
  await page.getByRole('link', { name: 'empty' }).click();
  await expect(selected).toContainText(/no timer.*value 9007199254740993/s);
});

test.describe(() => {
  test.use({ serve: '--auth=on' });

  test('a trial runs, is rolled back with its reason, passes, or is rejected', async ({ page, broker }) => {
    // The second version fails on each record, because it knows no source of this name.
    await uploadExample(broker, 'dedupe', 'checker');
    await uploadExample(broker, 'order-saga', 'checker');
    for (const topic of ['in', 'out']) await broker.createTopic(topic);
    await broker.request('PUT', '/v1/processors/check', {
      sources: [{ topic: 'in' }],
      stateful: { module: 'checker', config: { timeout_ms: 1000 } },
      sink: { topic: 'out' },
    });
    await page.goto('/ui/modules/checker');
    await logIn(page, broker.readOperatorToken(), 'operator');
    const begin = page.getByRole('button', { name: 'Activate with a trial' });
    const trial = page.getByRole('region', { name: 'Trial' });
    await begin.click();
    await page.getByLabel('Length of the trial').selectOption('1 h');
    await expectAccessible(page);
    await page.getByRole('button', { name: 'Begin the trial' }).click();
    await expect(trial).toContainText(/Version 2 is on trial\s*5\d min.* left/);
    await expect(begin).toBeHidden();

    await broker.produce('in', [{ key: 'a', value: 1 }]);
    await expect(trial).toContainText(/Version 2 was rolled back.*processor check/s);
    await expect(page.getByRole('link', { name: /Version 1.*active/ })).toBeVisible();
    await expectAccessible(page);
    await page.goto('/ui/audit');
    await expect(page.getByRole('row', { name: /roll back module.*checker/ })).toBeVisible();
    await page.goto('/ui/modules');
    await expect(page.getByRole('row', { name: /checker.*2 was rolled back/ })).toBeVisible();

    await page.getByRole('link', { name: 'checker' }).click();
    await expect(begin).toBeVisible();
    await broker.request('POST', '/v1/modules/checker/versions/2/activate?trial_ms=1');
    await expect(trial).toContainText('Version 2 has passed its trial');

    await broker.request('DELETE', '/v1/processors/check');
    await broker.request('PUT', '/v1/modules/checker', readFileSync(SCRIPTED));
    await begin.click();
    await page.getByRole('button', { name: 'Begin the trial' }).click();
    await expect(page.getByRole('dialog').getByRole('alert')).toContainText('state version 2');

    const { token } = await createToken(broker, 'guest');
    await broker.request('POST', '/v1/grants', {
      grants: [
        { to: 'guest', resource: 'module', pattern: 'literal', name: 'checker', operations: ['read'] },
      ],
    });
    await page.context().clearCookies();
    await page.goto('/ui/modules/checker?version=1');
    await logIn(page, token, 'guest');
    await expect(trial).toBeVisible();
    await expect(begin).toBeHidden();
  });
});
