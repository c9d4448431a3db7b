// The real program with a data directory of its own, and the requests that prepare a test.
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const ROOT = fileURLToPath(new URL('../../../..', import.meta.url));
export const PROGRAM = process.env.LEVADA_PROGRAM ?? join(ROOT, 'target/debug/levada');

const FEED_KEYS = { earthquakes: 'id', flights: 'origin' };
type Feed = keyof typeof FEED_KEYS;

/** The lines of a real feed, in the order of their arrival. */
export function readFeed(feed: Feed): string[] {
  return readFileSync(join(ROOT, `broker/protocols/http/tests/data/${feed}.ndjson`), 'utf8')
    .trimEnd()
    .split('\n');
}

export function bearer(token: string) {
  return { Authorization: `Bearer ${token}` };
}

export class Broker {
  url = 'http://127.0.0.1:0';
  /** What the program wrote to standard error. */
  log = '';
  readonly #directory = mkdtempSync(join(tmpdir(), 'levada-web-'));
  readonly #options: string[];
  #process?: ChildProcess;

  constructor(options: string[]) {
    this.#options = options;
  }

  /** Waits until the program is ready. The first start takes a free port, and later starts take the same. */
  async start(): Promise<void> {
    const place = ['--data-dir', this.#directory, '--listen', new URL(this.url).host];
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('LEVADA_')),
    );
    // A machine with a nearly full disk would change the title of the overview. A flag can set it again.
    env.LEVADA_DISK_WARN_FREE_BYTES = '0';
    const child = spawn(PROGRAM, ['serve', ...place, ...this.#options], { env });
    this.#process = child;
    child.stderr.on('data', (chunk: Buffer) => (this.log += chunk.toString()));
    this.url = await new Promise((resolve, reject) => {
      let output = '';
      child.stdout.on('data', (chunk: Buffer) => {
        output += chunk.toString();
        const url = /http:\/\/127\.0\.0\.1:\d+(?=\D)/.exec(output);
        if (url) resolve(url[0]);
      });
      child.on('error', reject);
      child.on('close', () => {
        reject(new Error(`${PROGRAM} ended before it was ready:\n${this.log}`));
      });
    });
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.#process?.kill(signal)) await once(this.#process, 'exit');
  }

  /** The token with all permissions. Each start has another one. */
  readOperatorToken(): string {
    return readFileSync(join(this.#directory, 'operator-token'), 'utf8').trim();
  }

  /** The output of another command of the program, which finds the operator token by itself. */
  async run(...command: string[]): Promise<string> {
    const env = { LEVADA_URL: this.url, LEVADA_DATA_DIR: this.#directory };
    return (await promisify(execFile)(PROGRAM, command, { env })).stdout;
  }

  /** The CPU time of the program so far. It needs Linux, which counts in steps of 10 ms. */
  readCpuMs(): number {
    const fields = readFileSync(`/proc/${String(this.#process?.pid)}/stat`, 'utf8').split(' ');
    return 10 * (Number(fields[13]) + Number(fields[14]));
  }

  /** The time of each file of machine code, by its path. Each compilation adds or replaces one file. */
  readCompilations(): Record<string, number> {
    const folder = join(this.#directory, 'compiled-modules');
    const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' });
    const codes = paths.filter((path) => path.endsWith('.code'));
    return Object.fromEntries(codes.map((path) => [path, statSync(join(folder, path)).mtimeMs]));
  }

  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.#directory, { recursive: true });
  }

  /**
   * Sends a request and fails on an error status. A text is sent unchanged as JSON, and bytes as a module. With
   * `--auth=on` the operator sends it.
   */
  async request<T = unknown>(method: string, path: string, body?: unknown, headers = {}): Promise<T> {
    const isModule = body instanceof Uint8Array;
    const response = await fetch(this.url + path, {
      method,
      // A connection that is kept open could be closed by a restart.
      headers: {
        'Content-Type': isModule ? 'application/wasm' : 'application/json',
        Connection: 'close',
        ...(this.#options.includes('--auth=on') && bearer(this.readOperatorToken())),
        ...headers,
      },
      body: isModule ? new Uint8Array(body) : typeof body === 'string' ? body : JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} failed: ${text}`);
    return JSON.parse(text || 'null') as T;
  }

  async runSql(sql: string): Promise<void> {
    await this.request('POST', '/v1/sql', { sql }, { Accept: 'application/json' });
  }

  async createTopic(name: string, partitions = 1, config = {}): Promise<void> {
    await this.request('POST', '/v1/topics', { name, partitions, config });
  }

  async produce(topic: string, records: object[]): Promise<void> {
    await this.request('POST', `/v1/topics/${topic}/records`, { records });
  }

  /** Stores the first `count` records of a feed. */
  async feed(feed: Feed, { topic = feed, count }: { topic?: string; count?: number } = {}): Promise<void> {
    const records = readFeed(feed)
      .slice(0, count)
      .map((line) => ({
        key: (JSON.parse(line) as Record<string, string>)[FEED_KEYS[feed]],
        value_text: line,
      }));
    await this.produce(topic, records);
  }
}
