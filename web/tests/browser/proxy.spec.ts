// The dashboard and levada.js behind nginx, with the configuration of the manual and with the usual mistakes.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, serveBuild, test as base } from './harness';
import { ROOT } from './harness/broker';
import { numbered } from './harness/records';

const MANUAL =
  /```nginx\n([^`]*)```/.exec(readFileSync(join(ROOT, 'broker/docs/operate/security.md'), 'utf8'))?.[1] ?? '';
const TEMPORARY = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
  (name) => `${name}_temp_path ${name};`,
);

async function findFreePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

const test = base.extend<{ proxyUrl: string; startNginx: (configuration: string) => Promise<void> }>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads the names of the fixtures from this pattern
  proxyUrl: async ({}, use) => use(`http://127.0.0.1:${String(await findFreePort())}`),
  otherOrigins: ({ proxyUrl }, use) => use([proxyUrl]),

  startNginx: async ({ broker, context, proxyUrl }, use) => {
    if (process.env.LEVADA_DIST) await serveBuild(context, proxyUrl, process.env.LEVADA_DIST);
    const folder = mkdtempSync(join(tmpdir(), 'levada-nginx-'));
    let nginx: ReturnType<typeof spawn> | undefined;
    await use(async (configuration) => {
      const servers = configuration
        .replace('listen 8000', `listen ${new URL(proxyUrl).host}`)
        .replaceAll('http://127.0.0.1:8080', broker.url);
      const main = 'daemon off; master_process off; pid nginx.pid; events {}';
      writeFileSync(
        join(folder, 'nginx.conf'),
        `${main} http { access_log off; ${TEMPORARY.join(' ')} ${servers} }`,
      );
      nginx = spawn('nginx', ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr'], { stdio: 'inherit' });
      await expect(() => fetch(proxyUrl)).toPass();
    });
    if (nginx?.kill()) await once(nginx, 'exit');
    rmSync(folder, { recursive: true });
  },
});

// The manual's configuration marks each request as forwarded, which would need a login.
test.use({ serve: '--auth=off' });

test('with the configuration of the manual, sockets and event streams work', async ({
  page,
  broker,
  proxyUrl,
  startNginx,
}) => {
  await startNginx(MANUAL);
  await broker.produce('orders', [{ value: 'through-nginx' }]);
  await page.goto(`${proxyUrl}/ui/topics/orders`);
  await expect(page.getByText('through-nginx').first()).toBeVisible();
  const event = await page.evaluate(
    () =>
      new Promise((resolve) => {
        new EventSource('/v1/topics/orders/records?from=earliest').onmessage = ({ data }) => resolve(data);
      }),
  );
  expect(event).toContain('through-nginx');
  expect(await (await fetch(`${proxyUrl}/peer/any`, { method: 'POST' })).text()).toContain('nginx');
});

test('levada.js keeps the path of its URL', async ({ page, broker, proxyUrl, startNginx }) => {
  const withPath = MANUAL.replace('location / {', 'location /levada/ {').replace(':8080;', ':8080/;');
  await startNginx(
    withPath.replace(
      'location /peer/',
      'location /client/ { proxy_pass http://127.0.0.1:8080; } location /levada/peer/',
    ),
  );
  await broker.produce('orders', numbered(2));
  await page.goto(`${proxyUrl}/client/levada.js`);
  const count =
    await page.evaluate(`import('/client/levada.js').then(({ subscribe }) => new Promise((resolve, onError) =>
    subscribe({ url: '${proxyUrl}/levada', topics: ['orders'], from: 'earliest', onError, onRecords: (all) => resolve(all.length) })))`);
  expect(count).toBeGreaterThan(0);
});

for (const [mistake, configuration] of [
  ['no upgrade', MANUAL.replace(/proxy_set_header Upgrade .*/, '')],
  ['a host without its port', MANUAL.replace('$http_host', '$host')],
] as const) {
  test(`the dashboard names the cause if the proxy passes ${mistake}`, async ({
    page,
    broker,
    proxyUrl,
    startNginx,
  }) => {
    await startNginx(configuration);
    await broker.produce('orders', numbered(2));
    await page.goto(`${proxyUrl}/ui/topics/orders`);
    await expect(page.getByText(/Upgrade and Connection.*--public-url/)).toBeVisible({ timeout: 30_000 });
  });
}
