// The company login, through a real OpenID provider on loopback.
import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import Provider from 'oidc-provider';
import { expect } from './harness';
import { testWithSite } from './harness/logins';
import { numbered, recordRows } from './harness/records';

const CLIENT = { client_id: 'levada', client_secret: 'a secret: with +%/ in it' };

const test = testWithSite.extend({
  serve: ({ site }, use, info) => {
    const file = info.outputPath('client-secret');
    writeFileSync(file, CLIENT.client_secret);
    return use(
      `--auth=on --owner-groups-ms 86400000 --oidc-issuer ${site.url} --oidc-client-id levada --oidc-client-secret-file ${file}`,
    );
  },
});

function createProvider(issuer: string, broker: string, groups: string[]): Provider {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return new Provider(issuer, {
    clients: [
      {
        ...CLIENT,
        redirect_uris: [`${broker}/v1/session/oidc/callback`],
        id_token_signed_response_alg: 'ES256',
      },
    ],
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    // By default, only UserInfo has the groups.
    claims: { openid: ['sub'], groups: ['groups'] },
    pkce: { required: () => true },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups }) }),
    // The provider's own pages load a font from the internet.
    features: { devInteractions: { enabled: false } },
    ttl: { Interaction: 600, Session: 600, Grant: 600, AccessToken: 600, IdToken: 600 },
  });
}

/** The page on which a user of the company logs in. */
async function interact(provider: Provider, request: IncomingMessage, response: ServerResponse) {
  const answer = new URL(request.url ?? '', provider.issuer).searchParams.get('answer');
  if (answer === 'yes') {
    const grant = new provider.Grant({ accountId: 'ana', clientId: CLIENT.client_id });
    grant.addOIDCScope('openid groups');
    const result = { login: { accountId: 'ana' }, consent: { grantId: await grant.save() } };
    await provider.interactionFinished(request, response, result);
  } else if (answer === 'no') {
    await provider.interactionFinished(request, response, {
      error: 'access_denied',
      error_description: 'you have declined',
    });
  } else {
    response
      .setHeader('Content-Type', 'text/html')
      .end('<a href="?answer=yes">Allow</a> <a href="?answer=no">Decline</a>');
  }
}

/** The test may change `groups` between two logins. */
function serveProvider(site: { server: Server; url: string }, broker: string, groups: string[]) {
  const provider = createProvider(site.url, broker, groups);
  const serveProtocol = provider.callback();
  site.server.on('request', (request, response) => {
    if (request.url?.startsWith('/interaction/')) void interact(provider, request, response);
    else void serveProtocol(request, response);
  });
}

test('the company login leads back to the page, with the grants of its groups', async ({
  page,
  broker,
  site,
}) => {
  serveProvider(site, broker.url, ['analysts']);
  await broker.produce('orders', numbered(2));
  await broker.request('POST', '/v1/grants', {
    presets: [{ to: 'group:analysts', preset: 'consume', prefix: 'orders' }],
  });

  await page.goto('/ui/topics/orders?filter=k1');
  await page.getByRole('button', { name: 'Log in with single sign-on' }).click();
  await page.getByRole('link', { name: 'Decline' }).click();
  await expect(page.getByRole('note', { name: 'Single sign-on failed' })).toContainText('you have declined');
  await page.getByRole('button', { name: 'Log in with single sign-on' }).click();
  await page.getByRole('link', { name: 'Allow' }).click();
  await expect(recordRows(page)).toHaveCount(1);
  await expect(page).toHaveURL('/ui/topics/orders?filter=k1');
  await page.getByRole('button', { name: 'Logged in as jwt:ana' }).click();
  await expect(page.getByRole('dialog')).toContainText('(as group:analysts)');
});

test('a query and an inlet wait while their owner is not in the group', async ({ page, broker, site }) => {
  const groups = ['staff', 'devs'];
  serveProvider(site, broker.url, groups);
  await broker.request('POST', '/v1/grants', {
    presets: [
      { to: 'group:devs', preset: 'develop', prefix: 'shop' },
      { to: 'group:staff', preset: 'monitor', prefix: '' },
    ],
  });
  await page.goto('/v1/session/oidc');
  await page.getByRole('link', { name: 'Allow' }).click();
  await page.getByRole('button', { name: 'Logged in as jwt:ana' }).click();
  await expect(page.getByRole('dialog')).toContainText('your groups count for the work that you own until');
  await page.getByRole('button', { name: 'Create a token for the command line' }).click();
  const [token] = /lvd_\w+/.exec(await page.getByText('LEVADA_TOKEN').innerText()) ?? [''];
  const headers = { Authorization: `Bearer ${token}`, Accept: 'application/json' };
  const sql = 'CREATE STREAM shop (a INT); CREATE STREAM shop_copy AS SELECT a FROM shop';
  await broker.request('POST', '/v1/sql', { sql }, headers);
  await broker.request('PUT', '/v1/inlets/shop', { topic: 'shop' }, headers);

  groups.pop();
  await page.goto('/v1/session/oidc');
  for (const path of ['/ui/inlets/shop', '/ui/processors/shop_copy']) {
    await page.goto(path);
    await expect(page.locator('h1')).toContainText('waits for its owner');
    await expect(page.getByRole('main')).toContainText('no group of its last login allows this');
  }
  await broker.produce('shop', [{ value: { a: 1 } }]);

  groups.push('devs');
  await page.goto('/v1/session/oidc');
  await page.goto('/ui/topics/shop_copy');
  await expect(recordRows(page)).toHaveCount(1);
});
