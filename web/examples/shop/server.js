// The server of a small shop. It keeps the token, and gives each customer a ticket for their own rows.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';

const { LEVADA_URL = 'http://127.0.0.1:8080', LEVADA_TOKEN, PORT = '5500' } = process.env;
const page = readFileSync(new URL('index.html', import.meta.url), 'utf8').replaceAll(
  'LEVADA_URL',
  LEVADA_URL,
);

/** @param {string} customer */
function ticketFor(customer) {
  const orders = 'SELECT id, product, status FROM shop_orders WHERE customer = ? EMIT CHANGES';
  const clicks = 'SELECT product FROM shop_clicks WHERE customer = ? EMIT CHANGES';
  return {
    subject: customer,
    queries: { orders: { sql: orders, params: [customer] }, clicks: { sql: clicks, params: [customer] } },
    writes: { shop_clicks: { key: customer } },
  };
}

const server = createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://shop');
  if (pathname !== '/ticket') return response.setHeader('content-type', 'text/html').end(page);
  // A real shop takes the customer from its own login, and never from the address.
  const customer = searchParams.get('customer') ?? 'ana';
  const answer = await fetch(`${LEVADA_URL}/v1/tickets`, {
    method: 'POST',
    headers: { authorization: `Bearer ${LEVADA_TOKEN}`, 'content-type': 'application/json' },
    body: JSON.stringify(ticketFor(customer)),
  }).catch(() => Response.json({ detail: `no broker at ${LEVADA_URL}` }, { status: 502 }));
  response.writeHead(answer.status, { 'content-type': 'application/json' }).end(await answer.text());
});
server.listen(Number(PORT), '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`));
