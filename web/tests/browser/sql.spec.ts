// The page SQL, the pages of a persistent query, and a live query in a user's own page.
import type { Page } from '@playwright/test';
import { expect, expectAccessible, test, type Broker } from './harness';

function runSql(broker: Broker, sql: string) {
  return broker.request('POST', '/v1/sql', { sql }, { Accept: 'application/json' });
}

function resultRows(page: Page) {
  return page.getByRole('grid', { name: 'Result' }).locator('tbody tr');
}

test('a query is completed, corrected and followed, and its values stay exact text', async ({
  page,
  broker,
}) => {
  await runSql(
    broker,
    `CREATE TABLE stock (item STRING PRIMARY KEY, amount BIGINT);
     INSERT INTO stock VALUES ('<img src=x>', 9007199254740993), ('figs', 1), ('kiwis', 2)`,
  );
  await page.goto('/ui/topics/stock');
  await page.getByRole('link', { name: 'Query' }).click();
  const editor = page.getByRole('textbox', { name: 'SQL' });
  const rows = resultRows(page);
  await expect(editor).toContainText('FROM stock');
  await expect(page.getByRole('list', { name: 'Tables' })).toHaveText('stock');
  await expect(page.getByText('Nothing has run yet')).toBeVisible();

  await editor.fill("SELECT item, '🌊' AS wave, amont FROM stock EMIT CHANGES");
  await page.keyboard.press('Control+Enter');
  await expect(page.getByRole('alert')).toContainText('did you mean amount?');
  await expect(page.locator('.cm-wrong')).toHaveText('amont');
  await page.keyboard.press('Backspace');
  await page.keyboard.press('Backspace');
  await page.keyboard.type('u');
  await page.getByRole('option', { name: 'amount' }).click();
  await page.keyboard.press('Control+Enter');
  await expect(rows).toHaveText([/<img src=x>.*9007199254740993/, /figs.*1/, /kiwis.*2/]);
  await runSql(broker, "INSERT INTO stock VALUES ('figs', 7); DELETE FROM stock WHERE item = 'kiwis'");
  await expect(rows).toHaveText([/<img/, /figs.*7/]);
  await page.getByRole('grid').press('End');
  await expect(page.getByRole('region', { name: 'Selected row' })).toContainText('"figs"');
  await expectAccessible(page);
  await page.getByRole('button', { name: 'Stop' }).click();
  await expect(page.getByRole('status')).toHaveText('Stopped');
  await page.reload();
  await expect(editor).toContainText('amount FROM stock EMIT CHANGES');
  await expect(page.getByText('Nothing has run yet')).toBeVisible();

  await broker.produce('many', [{ value: { list: Array.from({ length: 25_000 }, (_, index) => index) } }]);
  await editor.fill('SELECT EXPLODE(CAST(list AS ARRAY<INT>)) AS n FROM many');
  await page.getByRole('button', { name: 'Run' }).click();
  await expect(page.getByRole('note')).toContainText('stopped the query after 20,000 rows');
  await page.getByRole('grid').press('End');
  await expect(rows.last()).toHaveText('19999');
  expect(await rows.count()).toBeLessThan(50);

  // A selected row keeps its place on the screen while new rows arrive above it.
  await editor.fill('SELECT n FROM many EMIT CHANGES');
  await page.getByRole('button', { name: 'Run' }).click();
  await expect(page.getByRole('status')).toHaveText('Live');
  const records = Array.from({ length: 100 }, (_, n) => ({ value: { n } }));
  await broker.produce('many', records);
  await expect(rows.first()).toHaveText('99');
  await page.getByRole('grid').press('End');
  await broker.produce('many', records);
  await expect(page.getByText('200 rows, newest first')).toBeVisible();
  await expect(page.getByRole('row', { selected: true })).toBeInViewport();
});

test('a view is listed with its columns, and has no topic', async ({ page, broker }) => {
  await runSql(
    broker,
    'CREATE STREAM sales (amount INT); CREATE VIEW doubled AS SELECT 2 * amount AS twice FROM sales',
  );
  await page.goto('/ui/sql');
  const views = page.getByRole('list', { name: 'Views' });
  await views.getByRole('button', { name: 'doubled' }).click();
  await expect(page.getByRole('list', { name: 'Columns of doubled' })).toContainText('twice');
  await expect(views.getByRole('link')).toHaveText(['Query']);
});

test('the list of completions closes when the query runs', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 1 });
  await page.goto('/ui/sql');
  await expect(page.getByRole('list', { name: 'Topics' })).toContainText('earthquakes');
  await page.getByRole('textbox', { name: 'SQL' }).fill('SELECT place FROM earthquake');
  await page.keyboard.type('s');
  await expect(page.getByRole('listbox')).toBeVisible();
  await page.keyboard.press('Control+Enter');
  await expect(resultRows(page)).toHaveCount(1);
  await expect(page.getByRole('listbox')).toHaveCount(0);
});

test('a join is explained and saved, and its stages have their pages', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 5 });
  await runSql(
    broker,
    `CREATE TABLE networks (code STRING PRIMARY KEY, name STRING);
     INSERT INTO networks VALUES ('ak', 'Alaska'), ('nc', 'California')`,
  );
  const sql = `DROP TABLE networks;
    SELECT n.name, COUNT(*) AS quakes FROM earthquakes q JOIN networks n ON q.network = n.code GROUP BY n.name`;
  await page.goto(`/ui/sql?sql=${encodeURIComponent(sql)}`);
  await page.getByRole('button', { name: 'Explain' }).click();
  await expect(page.getByRole('list', { name: 'Plan' })).toContainText(/Join.*COUNT\(\*\)/s);
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText([
    'earthquakes',
    'networks',
    'COUNT(*)',
  ]);
  await page.getByRole('button', { name: 'Save as' }).click();
  await page.getByLabel('Name', { exact: true }).fill('by-name');
  await page.getByRole('button', { name: 'Create table' }).click();
  await expect(page.getByRole('list', { name: 'Queries' })).toContainText('by-name');
  await page.getByRole('link', { name: 'Open the query' }).click();

  await expect(page.getByRole('group', { name: 'Statement' })).toContainText('CREATE TABLE "by-name" AS');
  await expect(page.getByRole('list', { name: 'Values by key' })).toContainText('Alaska');
  await expect(page.getByRole('region', { name: 'Explanation' })).toContainText('made this value');
  await expect(page.getByRole('link', { name: 'Edit' })).toHaveCount(0);
  await page.getByRole('navigation', { name: 'Stages' }).getByRole('link', { name: 'by-name.1' }).click();
  await expect(page.getByRole('list', { name: 'Left side' })).toContainText(/earthquakes.*5\s+passed on/);
  await expect(page.getByRole('list', { name: 'Right side' })).toContainText('networks');
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(/inner join.*later stage/);
  await expectAccessible(page);
  await page.goto('/');
  const flow = page.getByRole('group', { name: 'Data flow' });
  await expect(flow.getByRole('link')).toHaveCount(4);
});

test('a sort is explained without a document, and a top has its page', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 5 });
  const sql = 'SELECT id, magnitude FROM earthquakes ORDER BY magnitude DESC LIMIT 2';
  await page.goto(`/ui/sql?sql=${encodeURIComponent(sql)}`);
  await page.getByRole('button', { name: 'Explain' }).click();
  await expect(page.getByRole('list', { name: 'Plan' })).toContainText('Sort magnitude DESC LIMIT 2');
  await runSql(broker, `CREATE TABLE largest AS ${sql}`);
  await page.goto('/ui/processors/largest');
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(/top 2.*ROW_NUMBER/);
});

test('a live query is saved as a materialized view, whose page shows a failed version', async ({
  page,
  broker,
}) => {
  await runSql(
    broker,
    `CREATE TABLE staff (id INT PRIMARY KEY, desk STRING); INSERT INTO staff VALUES (1, 'window')`,
  );
  await page.goto(`/ui/sql?sql=${encodeURIComponent('LIVE SELECT desk, id FROM staff')}`);
  await page.getByRole('button', { name: 'Save as' }).click();
  await page.getByLabel('Name', { exact: true }).fill('desks');
  await page.getByRole('button', { name: 'Create materialized view' }).click();
  await expect(page.getByRole('list', { name: 'Materialized views' })).toContainText('desks');
  await page.getByRole('link', { name: 'Open the query' }).click();
  await expect(page.getByRole('list', { name: 'Steps' })).toContainText(/staff.*materialized view.*desks/);
  await runSql(
    broker,
    `CREATE OR REPLACE MATERIALIZED VIEW desks PRIMARY KEY (desk) AS SELECT desk, id FROM staff;
     INSERT INTO staff VALUES (2, 'window')`,
  );
  await expect(page.getByRole('alert')).toContainText(/two rows have the key desk.*The last version stays/);
});

test('a saved query shows its warning, and not as a statement that has run', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 1 });
  await page.goto(`/ui/sql?sql=${encodeURIComponent('SELECT magnitde FROM earthquakes')}`);
  await page.getByRole('button', { name: 'Save as' }).click();
  await page.getByLabel('Name', { exact: true }).fill('slip');
  await page.getByRole('button', { name: 'Create stream' }).click();
  await expect(page.getByText('did you mean magnitude?')).toBeVisible();
  await expect(
    page.getByRole('list', { name: 'Statements that have run' }).getByRole('listitem'),
  ).toHaveCount(1);
});

test('the example page follows a query, also after a restart of the broker', async ({ page, broker }) => {
  await broker.feed('earthquakes', { count: 3 });
  await page.goto('/examples/sql.html');
  await expect(page.locator('li')).toHaveText(['ak 2', 'us 1']);
  await broker.feed('earthquakes', { count: 1 });
  await expect(page.locator('li')).toHaveText(['ak 3', 'us 1']);
  await broker.stop();
  await broker.start();
  await broker.feed('earthquakes', { count: 2 });
  await expect(page.locator('li')).toHaveText(['ak 4', 'us 2']);
});

test('a result that lacks records says so in its queries, its topic and its processors', async ({
  page,
  broker,
}) => {
  await runSql(
    broker,
    `CREATE STREAM visits (page STRING, at BIGINT) WITH (TIMESTAMP = 'at');
     INSERT INTO visits VALUES ('home', 120000), ('home', 0);
     CREATE TABLE views AS SELECT page, COUNT(*) AS n FROM visits
       WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY page;
     CREATE TABLE popular AS SELECT page, n FROM views WHERE n > 0; SELECT * FROM popular`,
  );
  const warning = page.getByRole('note', { name: 'Warning' });
  await page.goto('/ui/topics/views');
  await expect(warning).toContainText(/views lacks records: 1 record late.*GRACE PERIOD/);
  await expectAccessible(page);
  await page.getByRole('link', { name: 'Query' }).click();
  await page.getByRole('textbox', { name: 'SQL' }).press('Control+Enter');
  await expect(warning).toContainText('views lacks records');
  await page.goto('/ui/processors');
  await page.getByRole('link', { name: 'lacks records' }).first().click();
  await expect(warning).toContainText('popular is made from views, which lacks records');
});

test('the page of a query shows its rebuild, and leads to the statement that cancels it', async ({
  page,
  broker,
}) => {
  // The join waits for the paused query.
  await runSql(
    broker,
    `CREATE STREAM calls (line STRING);
     CREATE TABLE call_counts AS SELECT line, COUNT(*) AS n FROM calls GROUP BY line;
     CREATE STREAM counted AS SELECT c.line, t.n FROM calls c JOIN call_counts t ON c.line = t.line;
     PAUSE call_counts; INSERT INTO calls VALUES ('a'); REBUILD counted ACCEPT REPEATS`,
  );
  await page.goto('/ui/processors/counted');
  const rebuild = page.getByRole('region', { name: 'Rebuild' });
  await expect(rebuild).toContainText(/Rebuilding: 0 %.*is paused/);
  await expectAccessible(page);
  await rebuild.getByRole('link', { name: 'Cancel in SQL' }).click();
  await runSql(broker, await page.getByRole('textbox', { name: 'SQL' }).innerText());
  await page.goto('/ui/processors/counted');
  await expect(rebuild).toContainText('has cancelled it');
});

test('a change with a warning waits for the user, and no statement runs twice', async ({ page, broker }) => {
  await runSql(
    broker,
    `CREATE TABLE cards (id INT PRIMARY KEY, data JSON); CREATE STREAM log (n INT);
     INSERT INTO cards VALUES (1, '{"a":1}'), (2, '{"a":2}')`,
  );
  await page.goto('/ui/sql');
  await page
    .getByRole('textbox', { name: 'SQL' })
    .fill(
      'INSERT INTO log VALUES (1); DELETE FROM cards WHERE data->aa IS NULL; SELECT COUNT(*) AS n FROM log',
    );
  await page.getByRole('button', { name: 'Run' }).click();
  const dialog = page.getByRole('dialog', { name: 'Change 2 rows despite a warning?' });
  await expect(dialog).toContainText('no field aa');
  await expectAccessible(page);
  await page.keyboard.press('Enter');
  await expect(page.getByRole('status')).toHaveText('Cancelled');

  await page.getByRole('button', { name: 'Run' }).click();
  await dialog.getByRole('button', { name: 'Change 2 rows' }).click();
  await expect(page.getByRole('list', { name: 'Statements that have run' })).toContainText('2 records');
  await expect(resultRows(page)).toHaveText(['2']);
});
