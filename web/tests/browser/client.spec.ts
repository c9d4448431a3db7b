// What only a browser can show about the client: a page that closes, the loop for an EventSource, and React.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build, type Rollup } from '../../node_modules/vite/dist/node/index.js';
import { expect, type Broker } from './harness';
import { bearer, ROOT } from './harness/broker';
import { createToken, testWithSite } from './harness/logins';

const SCOPE = {
  subject: 'ana',
  queries: {
    feed: { sql: 'SELECT n FROM events EMIT CHANGES', from: 'earliest' },
    above: { sql: 'LIVE SELECT n FROM events WHERE n > ? ORDER BY n DESC', params: [null], page_params: [1] },
  },
  writes: { events: {} },
};

interface App {
  /** The token from which the next ticket is made. */
  login: { id: string; token: string };
  tickets: number;
  /** Opens a page of another origin with this script, which can use `url` and `ticket`. */
  open(script: string): Promise<void>;
}

const test = testWithSite.extend<{ app: App }>({
  serve: '--auth=on',
  app: async ({ page, broker, site }, use) => {
    await broker.runSql('CREATE STREAM events (n INT)');
    await createToken(broker, 'app', 'produce', 'events');
    const app: App = {
      login: await createToken(broker, 'app', 'consume', 'events'),
      tickets: 0,
      async open(content) {
        await page.goto(site.url);
        await page.addScriptTag({ type: 'module', content });
      },
    };
    site.server.on('request', (request, response) => {
      if (request.url !== '/ticket')
        return response.setHeader('Content-Type', 'text/html').end(`<main></main><script>
          const url = '${broker.url}', ticket = async () => (await fetch('/ticket')).text();</script>`);
      app.tickets++;
      void broker.request<{ ticket: string }>('POST', '/v1/tickets', SCOPE, bearer(app.login.token)).then(
        ({ ticket }) => response.end(ticket),
        () => response.writeHead(502).end(),
      );
    });
    await use(app);
  },
});

async function readEvents(broker: Broker): Promise<number[]> {
  type Page = { records: { value: { n: number } }[] };
  const { records } = await broker.request<Page>('GET', '/v1/topics/events/records?from=earliest');
  return records.map(({ value }) => value.n).sort();
}

for (const way of ['reload', 'close'] as const) {
  test(`the valid records of a page's last listeners are stored at its ${way}`, async ({
    page,
    broker,
    app,
  }) => {
    const schema = JSON.stringify({ type: 'object', properties: { n: { type: 'integer' } } });
    await broker.request('POST', '/subjects/events-value/versions', { schemaType: 'JSON', schema });
    await broker.run('topic', 'alter', 'events', '--config', 'schema.required=value');
    await app.open(`const { produce } = await import(url + '/client/levada.js');
      const send = (...all) => all.forEach((n) => events.send({ n }));
      addEventListener('pagehide', () => (send(3), events.flush()));
      const events = produce({ url, ticket, topic: 'events', lingerMs: 3_600_000 });
      addEventListener('pagehide', () => send(4));
      document.addEventListener('visibilitychange', () => (send(5, 'bad', 6), events.flush()));
      document.addEventListener('visibilitychange', () => send(7));
      const blob = new Blob(['{"n":8}'], { type: 'application/json' });
      navigator.sendBeacon(url + '/v1/topics/events/values?ticket=' + (await ticket()), blob);
      send(0);
      await events.flush();
      send(1, 'bad', 2);
      document.title = 'ready';`);
    await expect(page).toHaveTitle('ready');
    await (way === 'close' ? page.close({ runBeforeUnload: true }) : page.reload());
    await expect.poll(() => readEvents(broker)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8]);
  });
}

test("the manual's loop continues a query with a new ticket, without a gap", async ({
  page,
  broker,
  app,
}) => {
  const manual = readFileSync(join(ROOT, 'broker/docs/use/tickets.md'), 'utf8');
  const [loop = ''] = /^async function followQuery[^]*?(?=^```)/m.exec(manual) ?? [];
  await app.open(`const seen = [];
    function onLine({ row, cursor }) {
      if (row) seen.push(row.n);
      if (cursor) document.title = seen.join();
    }
    ${loop.replace('http://127.0.0.1:8080', broker.url)}`);
  await broker.runSql('INSERT INTO events VALUES (1)');
  await expect(page).toHaveTitle('1');
  // A ticket ends with its token, in the same way as at its expiry.
  const old = app.login.id;
  app.login = await createToken(broker, 'app');
  const rejected = page.waitForResponse((response) => response.status() === 401);
  await broker.request('DELETE', `/v1/tokens/${old}`);
  await rejected;
  await broker.runSql('INSERT INTO events VALUES (2)');
  await expect(page).toHaveTitle('1,2');
  expect(app.tickets).toBe(2);
});

test('under StrictMode, the hooks share one ticket and one socket, sync, keep old rows, and close it', async ({
  page,
  broker,
  app,
}) => {
  const [{ output }] = (await build({
    configFile: false,
    logLevel: 'warn',
    define: { 'process.env.NODE_ENV': '"development"' },
    resolve: {
      alias: {
        './dist/levada.js': join(ROOT, 'web/src/client/levada.ts'),
        react: join(ROOT, 'web/tests/node_modules/react'),
      },
    },
    build: {
      lib: { entry: join(ROOT, 'web/tests/browser/harness/react-page.js'), formats: ['es'] },
      minify: false,
      write: false,
    },
  })) as [Rollup.RollupOutput];
  const sockets: { isClosed(): boolean }[] = [];
  page.on('websocket', (socket) => sockets.push(socket));
  await broker.runSql('INSERT INTO events VALUES (1), (3)');
  await app.open(output[0].code);
  await expect(page.locator('p')).toHaveText(['3,1', '3,1', '3,1']);
  await expect(page).toHaveTitle('2 mounts');
  await broker.runSql('INSERT INTO events VALUES (2)');
  expect(await page.evaluate('kept.sync().then(() => kept.state.rows.length)')).toBe(3);
  await page.getByRole('button', { name: 'Raise' }).click();
  await expect(page.locator('p')).toHaveText(['3,2,1', '3,2', '3,2']);
  expect(await page.evaluate('[...renders].slice(-3)')).toEqual(['0: 3,2,1', '1: old 3,2,1', '1: 3,2']);
  await page.getByRole('button', { name: 'Unmount' }).click();
  await expect.poll(() => sockets.map((socket) => socket.isClosed())).toEqual([true]);
  expect(app.tickets).toBe(1);
});
