// Each preset against the library of its maker: node presets.mjs LEVADA DATA_DIR
//
// If a library can sign, it signs the request. If it can only verify, it must accept the request that the inlet gets.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { after, test } from 'node:test';
import { sign as signForGitHub } from '@octokit/webhooks-methods';
import { Analytics } from '@segment/analytics-node';
import '@shopify/shopify-api/adapters/web-api';
import { ApiVersion, LogSeverity, shopifyApi } from '@shopify/shopify-api';
import bolt from '@slack/bolt';
import { Webhook } from 'standardwebhooks';
import Stripe from 'stripe';
import { Webhook as SvixWebhook } from 'svix';
import twilio from 'twilio';

/** @typedef {Record<string, string>} Fields */

const secret = 'whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX';
const [levada, dataDir] = process.argv.slice(2);
const flags = [
  '--data-dir',
  dataDir,
  '--listen',
  '127.0.0.1:0',
  '--output',
  'ndjson',
  '--log-level',
  'error',
];
const broker = spawn(levada, ['serve', ...flags], { stdio: ['ignore', 'pipe', 'inherit'] });
const [ready] = await once(createInterface(broker.stdout), 'line');
const { origin } = new URL(JSON.parse(ready).url);
after(() => broker.kill());

/** @type {(method: string, url: string, body: string, headers?: Fields) => Promise<Response>} */
function send(method, url, body, headers) {
  return fetch(url, { method, body, headers: { 'content-type': 'application/json', ...headers } });
}

/** Creates an inlet with a topic of the same name, and returns its address. @type {(preset: string, name?: string) => Promise<string>} */
async function create(preset, name = preset) {
  const response = await send(
    'PUT',
    `${origin}/v1/inlets/${name}`,
    JSON.stringify({ topic: name, preset, secret }),
  );
  assert.equal(response.status, 201);
  return (await response.json()).url;
}

/** The values of the headers of each record of an inlet. @type {(url: string) => Promise<unknown[][]>} */
async function labels(url) {
  const topic = new URL(url).pathname.split('/').pop();
  const response = await fetch(`${origin}/v1/topics/${topic}/records?from=earliest`);
  const { records } = await response.json();
  assert.ok(!JSON.stringify(records).includes(secret));
  return records.map(({ headers }) => headers.map(([, value]) => value));
}

/** A changed body is rejected, and a repeat is stored once. @type {(url: string, body: string, headers: Fields, expected: string[]) => Promise<void>} */
async function check(url, body, headers, expected) {
  assert.equal((await send('POST', url, body.replace('19', '91'), headers)).status, 401);
  for (const attempt of ['first', 'repeat'])
    assert.equal((await send('POST', url, body, headers)).status, 200, attempt);
  assert.deepEqual(await labels(url), [expected]);
}

/** An indented event with text beyond ASCII. @type {(fields?: object) => string} */
function event(fields) {
  return JSON.stringify({ ...fields, amount: 1999, note: 'chá 🍵' }, null, 2);
}

/** @type {(ageSeconds?: number) => number} */
function seconds(ageSeconds = 0) {
  return Math.floor(Date.now() / 1000) - ageSeconds;
}

for (const [name, type, body] of [
  ['github', 'application/json', event()],
  ['github-form', 'application/x-www-form-urlencoded', new URLSearchParams({ payload: event() }).toString()],
]) {
  test(name, async () => {
    const signature = await signForGitHub(secret, body);
    const headers = {
      'content-type': type,
      'X-Hub-Signature-256': signature,
      'X-GitHub-Delivery': 'd1',
      'X-GitHub-Event': 'push',
    };
    await check(await create('github', name), body, headers, ['d1', 'push']);
  });
}

test('stripe', async () => {
  const url = await create('stripe');
  const payload = event({ id: 'evt_1', type: 'charge.succeeded' });
  const [fresh, old] = [0, 400].map((age) => ({
    'Stripe-Signature': Stripe.webhooks.generateTestHeaderString({
      payload,
      secret,
      timestamp: seconds(age),
    }),
  }));
  assert.equal((await send('POST', url, payload, old)).status, 401);
  await check(url, payload, fresh, ['evt_1', 'charge.succeeded']);
});

test('shopify', async () => {
  const url = await create('shopify');
  const headers = {
    'X-Shopify-Hmac-Sha256': createHmac('sha256', secret).update(event()).digest('base64'),
    'X-Shopify-Webhook-Id': 'w1',
    'X-Shopify-Topic': 'orders/paid',
    'X-Shopify-Shop-Domain': 'shop.example',
    'X-Shopify-API-Version': ApiVersion.January25,
  };
  const app = {
    apiKey: 'key',
    apiSecretKey: secret,
    hostName: 'localhost',
    apiVersion: ApiVersion.January25,
    isEmbeddedApp: false,
  };
  const { webhooks } = shopifyApi({ ...app, logger: { level: LogSeverity.Error } });
  const verdict = await webhooks.validate({
    rawBody: event(),
    rawRequest: new Request(url, { method: 'POST', headers }),
  });
  assert.ok(verdict.valid);
  await check(url, event(), headers, [verdict.domain, verdict.webhookId, 'orders/paid']);
  for (const [id, topic] of [
    ['w2', 'orders/paid'],
    ['w3', 'orders/paid'],
    ['w4', 'orders/updated'],
  ]) {
    await send('POST', url, event(), {
      ...headers,
      'X-Shopify-Event-Id': 'e1',
      'X-Shopify-Webhook-Id': id,
      'X-Shopify-Topic': topic,
    });
  }
  assert.deepEqual(
    (await labels(url)).map(([, id]) => id),
    ['w1', 'e1 orders/paid', 'e1 orders/updated'],
  );
});

/** @type {(body: string, age: number) => Fields} */
function signForSlack(body, age) {
  const time = seconds(age);
  const signature = createHmac('sha256', secret).update(`v0:${time}:${body}`).digest('hex');
  const headers = { 'x-slack-request-timestamp': String(time), 'x-slack-signature': `v0=${signature}` };
  assert.equal(bolt.isValidSlackRequest({ signingSecret: secret, body, headers }), age === 0);
  return headers;
}

test('slack', async () => {
  const url = await create('slack');
  const challenge = event({ type: 'url_verification', challenge: 'c1' });
  assert.equal(await (await send('POST', url, challenge, signForSlack(challenge, 0))).text(), 'c1');
  const form = { 'content-type': 'application/x-www-form-urlencoded' };
  assert.equal((await send('POST', url, 'ssl_check=1&token=t', form)).status, 200);
  const body = event({ type: 'event_callback', event_id: 'Ev1', event: { type: 'message' } });
  assert.equal((await send('POST', url, body, signForSlack(body, 400))).status, 401);
  await check(url, body, signForSlack(body, 0), ['Ev1', 'message']);
});

test('standard-webhooks', async () => {
  const url = await create('standard-webhooks');
  const body = event({ type: 'invoice.paid' });
  const [fresh, old] = [seconds(), seconds(400)].map((time) => {
    const signatures = ['whsec_b3RoZXIga2V5IG9mIHRoZSBzZW5kZXIu', secret].map((key) =>
      new Webhook(key).sign('m1', new Date(time * 1000), body),
    );
    return {
      'webhook-id': 'm1',
      'webhook-timestamp': String(time),
      'webhook-signature': signatures.join(' '),
    };
  });
  for (const wrong of [old, { ...fresh, 'webhook-id': 'm2' }])
    assert.equal((await send('POST', url, body, wrong)).status, 401);
  await check(url, body, fresh, ['m1', 'invoice.paid']);
});

test('svix', async () => {
  const body = event({ type: 'user.created' });
  const time = seconds();
  const headers = {
    'svix-id': 'm1',
    'svix-timestamp': String(time),
    'svix-signature': new SvixWebhook(secret).sign('m1', new Date(time * 1000), body),
  };
  await check(await create('svix'), body, headers, ['m1', 'user.created']);
});

test('segment, from its library in batches that overlap', async () => {
  const host = await create('segment');
  for (const [writeKey, ...ids] of [
    ['wrong', 'x'],
    [secret, 'a', 'b'],
    [secret, 'a', 'b', 'c'],
  ]) {
    const analytics = new Analytics({ writeKey, host, path: '/in/segment/v1/batch', maxRetries: 0 });
    for (const messageId of ids) analytics.track({ userId: 'ada', event: 'Paid', messageId });
    await analytics.closeAndFlush();
  }
  assert.deepEqual(await labels(host), [
    ['a', 'track'],
    ['b', 'track'],
    ['c', 'track'],
  ]);
});

test('segment, from its webhook, which has no library', async () => {
  const body = event({ messageId: 'a', type: 'page' });
  const headers = { 'X-Signature': createHmac('sha1', secret).update(body).digest('hex') };
  await check(await create('segment', 'destination'), body, headers, ['a', 'page']);
});

test('twilio', async () => {
  const url = await create('twilio');
  const fields = { To: '+15550199', From: '+15550100', Body: 'chá & cake' };
  const headers = {
    'content-type': 'application/x-www-form-urlencoded',
    'X-Twilio-Signature': twilio.getExpectedTwilioSignature(secret, url, fields),
    'I-Twilio-Idempotency-Token': 't1',
  };
  await check(url, new URLSearchParams(fields).toString(), headers, ['t1']);
});

test('twilio, which signs an address without its port', async () => {
  const url = await create('twilio', 'twilio-port');
  const signed = new URL(url);
  signed.port = '';
  const fields = { To: '+15550199' };
  const signature = twilio.getExpectedTwilioSignature(secret, signed.href, fields);
  assert.ok(twilio.validateRequest(secret, signature, url, fields));
  const headers = {
    'content-type': 'application/x-www-form-urlencoded',
    'X-Twilio-Signature': signature,
    'I-Twilio-Idempotency-Token': 't1',
  };
  await check(url, new URLSearchParams(fields).toString(), headers, ['t1']);
});

test('twilio, with JSON', async () => {
  const address = await create('twilio', 'twilio-json');
  const url = `${address}?bodySHA256=${twilio.getExpectedBodyHash(event())}`;
  const signature = twilio.getExpectedTwilioSignature(secret, url, {});
  assert.ok(twilio.validateRequestWithBody(secret, signature, url, event()));
  await check(url, event(), { 'X-Twilio-Signature': signature, 'I-Twilio-Idempotency-Token': 't1' }, ['t1']);
});
