import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { produce } from '../../src/client/levada';

const OPTIONS = { url: 'http://127.0.0.1/broker/', topic: 'clicks' };

let requests: { values: unknown[]; key: string | null; login: string | null }[];

/** Answers each request with the status that `decide` returns. The status 0 is a lost connection. */
function serve(decide: (values: unknown[], login: string | null) => number) {
  vi.stubGlobal('fetch', async (url: string, { body, headers }: { body: string; headers: Headers }) => {
    expect(url).toBe('http://127.0.0.1/broker/v1/topics/clicks/records?on_error=skip');
    const values = JSON.parse(body).records.map(({ value }: { value: unknown }) => value);
    const login = headers.get('authorization');
    requests.push({ values, key: headers.get('idempotency-key'), login });
    const status = decide(values, login);
    if (status === 0) throw new TypeError('no connection');
    if (status === 200) return Response.json({ records: [] });
    if (status === 207) {
      const problems: Record<string, object> = { bad: { status: 422 }, slow: { retryable: true } };
      return Response.json(
        { records: values.map((value: string) => ({ problem: problems[value] })) },
        { status },
      );
    }
    if (status === 413) {
      const records = values.map((value: string) => (value === 'bad' ? { problem: { status } } : {}));
      const headers = { 'content-type': 'application/problem+json' };
      return Response.json({ status, effect: 'partial', records }, { status, headers });
    }
    if (status === 502) return new Response('<h1>Bad Gateway</h1>', { status });
    const problem = { status, retryable: status === 503 };
    return Response.json(problem, { status, headers: { 'content-type': 'application/problem+json' } });
  });
}

function ticketUntil(expires: number): string {
  return `lvt_${Buffer.from(JSON.stringify({ login: { expires } })).toString('base64url')}.signature`;
}

beforeEach(() => {
  requests = [];
  vi.useFakeTimers({ now: 0 });
  vi.spyOn(console, 'warn').mockReturnValue();
});
afterEach(() => vi.useRealTimers());

test('a batch keeps its idempotency key over retries, and later records wait for it', async () => {
  const statuses = [0, 502, 503];
  serve(() => statuses.shift() ?? 200);
  const producer = produce(OPTIONS);
  producer.send(1);
  producer.send(2);
  await vi.advanceTimersByTimeAsync(100);
  producer.send(3);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(requests.map(({ values }) => values)).toEqual([[1, 2], [1, 2], [1, 2], [1, 2], [3]]);
  expect(new Set(requests.map(({ key }) => key)).size).toBe(2);
});

test('a skipped record is reported, or sent again if that can help, and no other one is', async () => {
  serve((values) => (values.includes('bad') ? 207 : 200));
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, onError });
  for (const value of ['a', 'bad', 'slow', 'b']) producer.send(value);
  await producer.close();
  expect(requests.map(({ values }) => values)).toEqual([['a', 'bad', 'slow', 'b'], ['slow']]);
  expect(onError.mock.calls).toEqual([[{ status: 422 }, ['bad']]]);
});

test('a batch that is rejected as a whole loses only its bad record', async () => {
  serve((values) => (values.includes('bad') ? 422 : 200));
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, onError });
  for (const value of ['a', 'b', 'bad', 'c', 'd']) producer.send(value);
  await producer.close();
  expect(requests.flatMap(({ values }) => (values.includes('bad') ? [] : values))).toEqual([
    'a',
    'b',
    'c',
    'd',
  ]);
  expect(onError.mock.calls).toEqual([[{ status: 422, retryable: false }, ['bad']]]);
  expect(() => producer.send('e')).toThrow('closed');
});

test('a ticket is renewed before it expires, and twice after a rejection', async () => {
  let status = 200;
  serve(() => status);
  const ticket = vi.fn(() => ticketUntil(Date.now() + 600_000));
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, ticket, onError });
  await vi.advanceTimersByTimeAsync(599_000);
  producer.send('a');
  await vi.advanceTimersByTimeAsync(100);
  expect(requests.map(({ login }) => login)).toEqual([`Bearer ${ticketUntil(480_000 + 600_000)}`]);
  status = 401;
  producer.send('b');
  await vi.advanceTimersByTimeAsync(10_000);
  expect(ticket).toHaveBeenCalledTimes(4);
  expect(onError.mock.calls).toEqual([[{ status: 401, retryable: false }, ['b']]]);
});

test('batches are small enough to outlive their page, and the waiting records are limited', async () => {
  serve(() => 200);
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, onError });
  for (let number = 0; number <= 10_000; number++) producer.send('é'.repeat(10));
  await producer.flush();
  expect(onError.mock.calls).toMatchObject([[{ code: 'overloaded' }, ['é'.repeat(10)]]]);
  expect(requests.flatMap(({ values }) => values)).toHaveLength(10_000);
  expect(Math.max(...requests.map(({ values }) => values.length))).toBe(Math.floor(30_000 / 33));
});

test('close gives up when the broker stays away, and reports the records', async () => {
  serve(() => 0);
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, onError });
  producer.send('a');
  const closed = producer.close();
  await vi.advanceTimersByTimeAsync(35_000);
  await closed;
  expect(onError.mock.calls).toMatchObject([[{ code: 'unconfirmed' }, ['a']]]);
  expect(vi.getTimerCount()).toBe(0);
});

test('after a logout, the records go to onError, and the page is not asked again', async () => {
  const onError = vi.fn();
  produce({ ...OPTIONS, ticket: () => null, onError }).send('a');
  await vi.advanceTimersByTimeAsync(100);
  expect(onError.mock.calls).toMatchObject([[{ status: 401 }, ['a']]]);
  expect(vi.getTimerCount()).toBe(0);
});

test('a page that closes tries its failed batch once more, with the same key', async () => {
  const page = new EventTarget();
  vi.stubGlobal('document', page);
  vi.stubGlobal('addEventListener', page.addEventListener.bind(page));
  serve(() => 503);
  produce(OPTIONS).send('a');
  await vi.advanceTimersByTimeAsync(100);
  page.dispatchEvent(new Event('pagehide'));
  expect(requests).toEqual([requests[0], requests[0]]);
});

test('a partly stored batch reports only its failed records, and sends no stored record again', async () => {
  serve(() => 413);
  const onError = vi.fn();
  const producer = produce({ ...OPTIONS, onError });
  for (const value of ['a', 'bad', 'b']) producer.send(value);
  await producer.close();
  expect(requests.map(({ values }) => values)).toEqual([['a', 'bad', 'b']]);
  expect(onError.mock.calls).toEqual([[{ status: 413 }, ['bad']]]);
});
