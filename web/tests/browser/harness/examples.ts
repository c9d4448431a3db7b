// An example that has a folder for `levada apply`, and a server of its own.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect } from '@playwright/test';
import { type Broker, ROOT } from './broker';
import { createToken } from './logins';

/** Calls `use` with the address of the server, whose token reaches only the topics that begin with the example's name. */
export async function runExample(
  broker: Broker,
  name: string,
  use: (address: string) => Promise<void>,
): Promise<void> {
  const folder = join(ROOT, 'web/examples', name);
  await broker.run('apply', folder);
  await createToken(broker, name, 'produce', `${name}_`);
  const { token } = await createToken(broker, name, 'consume', `${name}_`);
  const env = { LEVADA_URL: broker.url, LEVADA_TOKEN: token, PORT: '0' };
  const server = spawn(process.execPath, [join(folder, 'server.js')], { env });
  let warnings = '';
  server.stderr.on('data', (chunk: Buffer) => (warnings += chunk.toString()));
  const [address] = (await Promise.race([once(server.stdout, 'data'), once(server, 'close')])) as [Buffer];
  expect(warnings).toBe('');
  await use(address.toString().trim());
  server.kill();
  expect(warnings).toBe('');
}
