// A user's own page, of another origin, reads with tickets. Its server keeps the token.
import { expect } from './harness';
import { bearer } from './harness/broker';
import { createToken, testWithSite } from './harness/logins';
import { numbered } from './harness/records';

const test = testWithSite.extend({
  serve: ({ site }, use) => use(`--auth=on --allowed-origins ${site.url}`),
});

/** The ways of broker/docs/use/tickets.md. */
function pageFor(broker: string): string {
  return `<!doctype html><p id="stream"></p><p id="socket"></p><p id="problem"></p><output></output>
    <script type="module">
      import { query, subscribe } from '${broker}/client/levada.js';
      const show = (id, text) => document.getElementById(id).append(text + ' ');
      const ticket = async () => (await fetch('/ticket', { method: 'POST' })).text();
      const events = new EventSource('${broker}/v1/topics/orders/records?from=earliest&ticket=' + (await ticket()));
      events.onmessage = ({ data }) => show('stream', JSON.parse(data).key);
      events.addEventListener('problem', ({ data }) => show('problem', 'stream:' + JSON.parse(data).status));
      subscribe({
        url: '${broker}',
        topics: ['orders'],
        from: 'earliest',
        ticket,
        onRecords: (records) => records.forEach(({ key }) => show('socket', key)),
        onError: ({ status }) => show('problem', 'socket:' + status),
      });
      query({
        url: '${broker}',
        sql: 'SELECT COUNT(*) AS n FROM orders EMIT CHANGES',
        ticket: async () => (await fetch('/ticket?query', { method: 'POST' })).text(),
        onRows: ([row]) => (document.querySelector('output').value = row.n),
        onError: ({ status }) => show('problem', 'query:' + status),
      });
    </script>`;
}

test('a page reads with tickets, renews one without a gap, and stops with the grant', async ({
  page,
  broker,
  site,
}) => {
  await broker.produce('orders', numbered(2));
  const forStream = await createToken(broker, 'website', 'consume', 'orders');
  let forSocket = await createToken(broker, 'website');
  let tickets = 0;
  site.server.on('request', (request, response) => {
    if (!request.url?.startsWith('/ticket'))
      return response.setHeader('Content-Type', 'text/html').end(pageFor(broker.url));
    const { token } = request.url === '/ticket?query' || tickets++ === 0 ? forStream : forSocket;
    const body = { topics: ['orders'] };
    void broker.request<{ ticket: string }>('POST', '/v1/tickets', body, bearer(token)).then(
      ({ ticket }) => response.end(ticket),
      () => response.writeHead(403).end(),
    );
  });

  await page.goto(site.url);
  await expect(page.locator('p')).toHaveText(['k0 k1', 'k0 k1', '']);
  // A ticket ends with its token. So this lets the socket's ticket expire soon, without a wait in the test.
  const old = forSocket.id;
  forSocket = await createToken(broker, 'website');
  await broker.request('POST', `/v1/tokens/${old}/rotate`, { grace_ms: 25_000 });
  await expect.poll(() => tickets).toBeGreaterThan(2);
  await broker.request('DELETE', `/v1/tokens/${old}`);
  await broker.produce('orders', numbered(1, 2));
  await expect(page.locator('p')).toHaveText(['k0 k1 k2', 'k0 k1 k2', '']);
  await expect(page.locator('output')).toHaveText('3');
  await broker.request('POST', '/v1/grants/revoke', {
    presets: [{ to: 'website', preset: 'consume', prefix: 'orders' }],
  });
  await expect(page.locator('#problem')).toContainText('stream:403');
  await expect(page.locator('#problem')).toContainText('socket:403');
  await expect(page.locator('#problem')).toContainText('query:403');
});
