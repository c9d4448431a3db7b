import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type * as Client from '../../src/client/levada';
import type { QueryOptions, SyncError } from '../../src/client/types/levada';

let query: typeof Client.query;
let subscribe: typeof Client.subscribe;
let produce: typeof Client.produce;
let sync: typeof Client.sync;

class FakeSocket {
  static last: FakeSocket;
  sent: { type: string; id?: number }[] = [];
  onopen?: () => void;
  onclose?: () => void;
  onmessage?: (event: { data: string }) => void;

  constructor(
    readonly url: string,
    readonly protocols: string[],
  ) {
    FakeSocket.last = this;
  }

  send(text: string) {
    this.sent.push(JSON.parse(text));
  }

  close() {
    this.onclose?.();
  }

  get requests() {
    return this.sent.filter(({ type }) => type === 'subscribe');
  }

  /** A frame without an `id` is for the newest subscription. */
  receive(frame: object) {
    this.onmessage?.({ data: JSON.stringify({ id: this.requests.at(-1)?.id, ...frame }) });
  }
}

const OPTIONS = {
  url: 'http://127.0.0.1',
  topics: ['t'],
  from: 'latest',
  credit: 10,
  onRecords: () => undefined,
};

/** Waits longer than any backoff, and confirms the subscription of the newest socket. */
async function accept(): Promise<FakeSocket> {
  await vi.advanceTimersByTimeAsync(5000);
  FakeSocket.last.onopen?.();
  FakeSocket.last.receive({ type: 'subscribed', cursor: 'start' });
  return FakeSocket.last;
}

beforeEach(async () => {
  // No test shares a socket with an earlier one.
  vi.resetModules();
  ({ query, subscribe, produce, sync } = await import('../../src/client/levada'));
  vi.useFakeTimers();
  vi.stubGlobal('WebSocket', FakeSocket);
});
afterEach(() => vi.useRealTimers());

test('it resumes after the last record, and grants credit only for handled records', async () => {
  subscribe({ ...OPTIONS, onRecords: () => new Promise((resolve) => setTimeout(resolve, 9000)) });
  const first = await accept();
  first.receive({ type: 'records', records: [{}, {}, {}], cursor: 'three', lag: 0 });
  first.close();
  const second = await accept();
  await vi.advanceTimersByTimeAsync(3000);
  expect(first.sent).toMatchObject([{ from: 'latest' }, { records: 10 }]);
  expect(second.sent).toMatchObject([{ cursor: 'three' }, { records: 7 }]);
  await vi.advanceTimersByTimeAsync(1000);
  expect(second.sent.at(-1)).toMatchObject({ records: 3 });
});

test('a silent connection is replaced, and continues where "latest" was', async () => {
  subscribe(OPTIONS);
  const first = await accept();
  vi.advanceTimersByTime(40_000);
  expect(first.sent.at(-1)).toEqual({ type: 'ping' });
  expect((await accept()).sent[0]).toMatchObject({ cursor: 'start' });
});

test('dropped records add up over connections', async () => {
  const onProgress = vi.fn();
  subscribe({ ...OPTIONS, onProgress });
  (await accept()).receive({ type: 'progress', cursor: 'a', lag: 9, dropped: 5 });
  FakeSocket.last.receive({ type: 'error', problem: { retryable: true } });
  (await accept()).receive({ type: 'progress', cursor: 'b', lag: 7, dropped: 2 });
  expect(onProgress).toHaveBeenLastCalledWith({ cursor: 'b', lag: 7, dropped: 7 });
});

test('nothing is retried after a permanent error or after close', async () => {
  const onError = vi.fn();
  subscribe({ ...OPTIONS, onError });
  (await accept()).receive({ type: 'error', problem: { retryable: false } });
  expect(onError).toHaveBeenCalledOnce();
  const subscription = subscribe(OPTIONS);
  (await accept()).close();
  const last = FakeSocket.last;
  subscription.close();
  await vi.advanceTimersByTimeAsync(1000);
  expect([FakeSocket.last, vi.getTimerCount()]).toEqual([last, 0]);
});

/** A function that returns lvt_1, lvt_2 and so on. */
function tickets() {
  let count = 0;
  return vi.fn(() => Promise.resolve(`lvt_${++count}`));
}

test('a ticket is sent outside the URL, and renewed on the same socket before it expires', async () => {
  subscribe({ ...OPTIONS, ticket: tickets() });
  const socket = await accept();
  expect(socket).toMatchObject({
    url: 'ws://127.0.0.1/v1/ws',
    protocols: ['levada.v1', 'levada.token.lvt_1'],
  });
  socket.receive({ type: 'expiring', id: undefined, expires_in_ms: 30_000 });
  await vi.advanceTimersByTimeAsync(5000);
  expect(socket.sent.at(-1)).toEqual({ type: 'authenticate', token: 'lvt_2' });
  expect(FakeSocket.last).toBe(socket);
});

test('after a failed renewal it reads until the end of the login, and resumes with a new ticket', async () => {
  const warn = vi.spyOn(console, 'warn').mockReturnValue();
  const ticket = tickets();
  subscribe({ ...OPTIONS, ticket });
  const first = await accept();
  ticket.mockRejectedValueOnce(new Error('the server is down')).mockResolvedValueOnce('<html>');
  first.receive({ type: 'expiring', id: undefined, expires_in_ms: 30_000 });
  await vi.advanceTimersByTimeAsync(5000);
  first.receive({ type: 'records', records: [{}], cursor: 'one', lag: 0 });
  first.receive({ type: 'error', id: null, problem: { status: 401, retryable: false } });
  const second = await accept();
  expect(second.protocols[1]).toBe('levada.token.lvt_2');
  expect(second.sent[0]).toMatchObject({ cursor: 'one' });
  expect(warn).toHaveBeenCalledTimes(2);
});

test('a lost permission ends it, and so does an ended login without tickets', async () => {
  for (const [status, ticket] of [
    [403, tickets()],
    [401, undefined],
  ] as const) {
    const onError = vi.fn();
    subscribe({ ...OPTIONS, ticket, onError });
    (await accept()).receive({ type: 'error', problem: { status, retryable: false } });
    expect(onError).toHaveBeenCalledExactlyOnceWith({ status, retryable: false });
    expect(vi.getTimerCount()).toBe(0);
  }
});

test('a socket that does not open is retried, until the broker rejects two new tickets', async () => {
  const fetch = vi.fn().mockRejectedValueOnce(new TypeError('the broker is down'));
  for (const status of [426, 401, 401, 401])
    fetch.mockResolvedValueOnce({ json: () => Promise.resolve({ status }) });
  vi.stubGlobal('fetch', fetch);
  const [ticket, onError] = [tickets(), vi.fn()];
  subscribe({ ...OPTIONS, ticket, onError });
  for (let attempt = 0; attempt < 6; attempt++) {
    await vi.advanceTimersByTimeAsync(5000);
    FakeSocket.last.close();
  }
  expect(fetch.mock.lastCall).toMatchObject([
    'http://127.0.0.1/v1/ws',
    { headers: { authorization: 'Bearer lvt_3' } },
  ]);
  expect(onError).toHaveBeenCalledExactlyOnceWith({ status: 401 });
  expect(ticket).toHaveBeenCalledTimes(3);
});

test('it ends if the server responds and no socket opens, but not while the broker is full', async () => {
  for (const [status, cause] of [
    [426, '--public-url'],
    [404, 'with its path'],
    [503, undefined],
  ] as const) {
    vi.stubGlobal('fetch', vi.fn().mockResolvedValue({ status, json: () => Promise.resolve({ status }) }));
    const details: string[] = [];
    const subscription = subscribe({ ...OPTIONS, onError: ({ detail }) => details.push(detail) });
    for (let attempt = 0; attempt < 9; attempt++) {
      await vi.advanceTimersByTimeAsync(5000);
      FakeSocket.last.close();
    }
    subscription.close();
    expect(details).toEqual(cause ? [expect.stringContaining(cause)] : []);
  }
});

test('the socket is below the path of the URL', async () => {
  vi.stubGlobal('location', { href: 'https://127.0.0.1/shop/' });
  for (const [url, expected] of [
    ['/broker', 'wss://127.0.0.1/broker/v1/ws'],
    ['https://127.0.0.1/levada', 'wss://127.0.0.1/levada/v1/ws'],
    ['https://127.0.0.1/a/b/?c', 'wss://127.0.0.1/a/b/v1/ws'],
    ['ws://127.0.0.1:1/v1/ws', 'ws://127.0.0.1:1/v1/ws'],
  ]) {
    subscribe({ ...OPTIONS, url });
    expect((await accept()).url).toBe(expected);
  }
});

test('no socket is opened with a ticket that arrives after close', async () => {
  const before = FakeSocket.last;
  const ticket = tickets();
  const subscription = subscribe({ ...OPTIONS, ticket });
  await Promise.resolve();
  expect(ticket).toHaveBeenCalledOnce();
  subscription.close();
  await vi.advanceTimersByTimeAsync(5000);
  expect(FakeSocket.last).toBe(before);
});

/** Starts a query, and returns the arguments of each call of `onRows`. */
function startQuery(options: Partial<QueryOptions> = {}): unknown[][] {
  const onRows = vi.fn();
  query({ url: 'http://127.0.0.1', sql: 'SELECT', from: 'tail:5', credit: 10, onRows, ...options });
  return onRows.mock.calls;
}

async function acceptQuery(columns: object): Promise<FakeSocket> {
  await vi.advanceTimersByTimeAsync(5000);
  FakeSocket.last.onopen?.();
  send({ type: 'columns', push: true, resumed: false, ...columns });
  return FakeSocket.last;
}

function send(...lines: object[]) {
  FakeSocket.last.receive({ type: 'sql', lines });
}

function row(n: number, key?: string) {
  return { type: 'row', key, row: { n } };
}

test('a table arrives whole, and after a lost connection its missing rows are deleted', async () => {
  const calls = startQuery();
  const first = await acceptQuery({ kind: 'table' });
  send(row(1, 'a'), row(2, 'b'), { type: 'progress', cursor: null });
  await vi.advanceTimersByTimeAsync(0);
  expect(calls).toEqual([]);
  expect(first.sent).toMatchObject([{ sql: 'SELECT' }, { records: 10 }, { records: 2 }]);
  send(row(3, 'c'), { type: 'caught_up' }, row(4, 'a'));
  send({ type: 'delete', key: 'c' });
  send({ type: 'progress', cursor: null });
  first.close();
  await acceptQuery({ kind: 'table' });
  send(row(5, 'b'));
  send({ type: 'caught_up' });
  expect(calls[0]?.[0]).toEqual([{ n: 4 }, { n: 2 }, { n: 3 }]);
  expect(calls.slice(1)).toEqual([
    [[{ n: 4 }, { n: 2 }], [{ key: 'c', row: null }]],
    [
      [{ n: 5 }],
      [
        { key: 'a', row: null },
        { key: 'b', row: { n: 5 } },
      ],
    ],
  ]);
});

test('a stream continues at its cursor without a repeated row, and keeps the newest rows', async () => {
  const calls = startQuery({ keep: 2 });
  const first = await acceptQuery({ kind: 'stream' });
  send({ type: 'progress', cursor: 'start' }, row(1), { type: 'progress', cursor: 'one' }, row(2));
  first.close();
  const second = await acceptQuery({ kind: 'stream', resumed: true });
  send(row(2), row(3), { type: 'progress', cursor: 'three' });
  expect(second.sent[0]).toEqual({ type: 'subscribe', id: 1, sql: 'SELECT', versions: true, cursor: 'one' });
  expect(calls.slice(1)).toEqual([
    [[{ n: 1 }], [{ row: { n: 1 } }]],
    [
      [{ n: 2 }, { n: 3 }],
      [{ row: { n: 2 } }, { row: { n: 3 } }],
    ],
  ]);
});

test('a bounded query delivers all its rows once, also after a lost connection, and then closes', async () => {
  const onEnd = vi.fn();
  const calls = startQuery({ keep: 1, onEnd });
  await acceptQuery({ kind: 'stream', push: false });
  send(row(1), { type: 'progress', cursor: null });
  FakeSocket.last.close();
  await acceptQuery({ kind: 'stream', push: false });
  send(row(1), row(2), { type: 'end' });
  expect(calls.map(([rows]) => rows)).toEqual([[{ n: 1 }, { n: 2 }]]);
  expect(onEnd).toHaveBeenCalledOnce();
  await vi.advanceTimersByTimeAsync(1000);
  expect(vi.getTimerCount()).toBe(0);
});

test.each([
  [{ kind: 'table', push: true }, 'caught_up', [4, 5]],
  [{ kind: 'table', push: false }, 'end', [1, 2]],
])('a result %j has at most `rowsMax` rows', async (header, last, expected) => {
  const onRows = vi.fn();
  const live = query({ url: 'http://127.0.0.1', sql: 'SELECT', rowsMax: 2, onRows });
  await acceptQuery(header);
  send(row(1, 'a'), row(2, 'b'));
  expect([live.header?.push, live.isCut]).toEqual([header.push, false]);
  send(row(3, 'c'));
  expect(live.isCut).toBe(true);
  send(row(4, 'd'), row(5, 'e'), { type: last });
  expect(onRows.mock.lastCall?.[0]).toEqual(expected.map((n) => ({ n })));
});

test('a named query begins again when a renewed ticket has other parameters', async () => {
  const onRows = vi.fn();
  const onError = vi.fn();
  query({ url: OPTIONS.url, name: 'orders', params: [1], ticket: () => 'lvt_a.b', onRows, onError });
  const columns = { type: 'columns', kind: 'stream', push: true };
  const answers = [
    { type: 'sql', lines: [columns, { type: 'row', row: { n: 1 } }, { type: 'progress', cursor: 'old' }] },
    { type: 'error', problem: { status: 400, code: 'invalid-cursor' } },
    { type: 'sql', lines: [columns, { type: 'row', row: { n: 2 } }, { type: 'progress', cursor: 'new' }] },
  ];
  const requests = [];
  for (const answer of answers) {
    await vi.advanceTimersByTimeAsync(5000);
    const socket = FakeSocket.last;
    socket.onopen?.();
    requests.push(socket.requests.at(-1));
    socket.receive(answer);
    if (requests.length > 1) continue;
    socket.receive({ type: 'expiring', id: undefined });
    await vi.advanceTimersByTimeAsync(0);
    socket.receive({ type: 'authenticated' });
    socket.receive({ type: 'error', problem: { status: 403, code: 'denied' } });
  }
  const request = { type: 'subscribe', id: expect.any(Number), versions: true, name: 'orders', params: [1] };
  expect(requests).toEqual([request, { ...request, cursor: 'old' }, request]);
  expect(onRows.mock.calls.map(([rows]) => rows)).toEqual([[{ n: 1 }], [{ n: 2 }]]);
  expect(onError).not.toHaveBeenCalled();
  FakeSocket.last.receive({ type: 'error', problem: { status: 403, code: 'denied' } });
  expect(onError).toHaveBeenCalledOnce();
});

const LIVE = { kind: 'table', live: true };

function version(order?: string[], warnings: string[] = []) {
  return { type: 'caught_up', as_of: 7000, order, warnings };
}

function startStore(options: Partial<QueryOptions> = {}) {
  const store = query({ url: OPTIONS.url, sql: 'LIVE SELECT', ...options });
  const listener = vi.fn();
  return { store, listener, stop: store.subscribe(listener) };
}

test('the page gets only whole versions, in their order, and half a version gets its credit', async () => {
  const calls = startQuery({ rowsMax: 2 });
  const socket = await acceptQuery(LIVE);
  send(row(1, 'a'), row(2, 'b'), row(3, 'c'), version(['c', 'b', 'a']), { type: 'delete', key: 'c' });
  send(row(4, 'b'), { type: 'progress', age_ms: 0 });
  await vi.advanceTimersByTimeAsync(0);
  expect(socket.sent.slice(1)).toMatchObject([{ records: 10 }, { records: 4 }, { records: 1 }]);
  send(version(['b', 'a']));
  send(version(['a', 'b']));
  expect(calls.map(([rows]) => (rows as { n: number }[]).map(({ n }) => n).join())).toEqual([
    '3,2',
    '4,1',
    '1,4',
  ]);
});

test('other columns appear together with their rows', async () => {
  const { store } = startStore();
  await acceptQuery({ ...LIVE, columns: [{ name: 'n' }] });
  const columns = { type: 'columns', push: true, ...LIVE, columns: [{ name: 'm' }] };
  send(row(1, 'a'), version(), columns, { type: 'row', key: 'b', row: { m: 1 } });
  expect([store.header?.columns, store.state.rows]).toEqual([[{ name: 'n' }], [{ n: 1 }]]);
  send(version());
  expect([store.header?.columns, store.state.rows]).toEqual([[{ name: 'm' }], [{ m: 1 }]]);
});

test('an unchanged row keeps its object, also with the keys of a new connection', async () => {
  const { store } = startStore();
  const socket = await acceptQuery(LIVE);
  send(row(1, 'a'), row(1, 'b'), row(2, 'c'), version());
  const before = store.state.rows;
  socket.close();
  await acceptQuery(LIVE);
  expect(store.state).toMatchObject({ rows: before, isFresh: false });
  send(row(3, 'x'), row(1, 'y'), row(1, 'z'), version());
  expect(store.state.rows.map((it) => before.indexOf(it))).toEqual([-1, 0, 1]);
});

test('a store has the warnings and the age of its version, and its error', async () => {
  const onWarning = vi.fn();
  const { listener } = startStore({ onWarning });
  const socket = await acceptQuery(LIVE);
  send(version([], ['paused']));
  send({ type: 'progress', age_ms: 0 });
  send({ type: 'progress', age_ms: 9000 });
  send(row(1, 'a'), version(['a'], ['paused']));
  send(version());
  socket.receive({ type: 'error', problem: { status: 404 } });
  expect(listener.mock.calls.flat()).toMatchObject([
    { isLoading: true, isFresh: false },
    { isLoading: false, isFresh: true, asOf: 7000, warnings: ['paused'] },
    { isFresh: false, ageMs: 9000 },
    { isFresh: true, ageMs: 0 },
    { warnings: [] },
    { isFresh: false, rows: [{ n: 1 }], error: { status: 404 } },
  ]);
  expect(onWarning).toHaveBeenCalledOnce();
});

test('a rounded number gives one warning for its column, which later versions keep', async () => {
  const onWarning = vi.fn();
  const { store } = startStore({ onWarning });
  const socket = await acceptQuery(LIVE);
  const exact = '"at":9007199254740992,"sum":12.50000000000000000,"mean":0.30000000000000004,"far":1.5e300';
  const texts = '"text":"a \\" 1234567890123456789"';
  const rounded = '"id":1234567890123456789,"prices":[1,-0.1234567890123456789]';
  for (const key of ['a', 'b']) {
    const line = `{"type":"row","key":"${key}","row":{${exact},${texts},${rounded}}}`;
    socket.onmessage?.({ data: `{"type":"sql","id":${socket.requests[0]?.id},"lines":[${line}]}` });
    send(version());
  }
  expect(store.state.rows).toHaveLength(2);
  expect(store.state.warnings).toEqual([
    expect.stringContaining('the column id '),
    expect.stringContaining('the column prices '),
  ]);
  expect(onWarning.mock.calls.flat()).toEqual(store.state.warnings);
  store.setParams([1]);
  expect(store.state.warnings).toEqual([]);
});

test('queries share a socket and a ticket, and the end of one leaves the others alone', async () => {
  const ticket = tickets();
  startStore({ ticket }).stop();
  const [failing, stopped] = [startStore({ ticket }), startStore({ ticket })];
  const { store } = startStore({ ticket, url: `${OPTIONS.url}/` });
  produce({ url: OPTIONS.url, ticket, topic: 't' });
  const socket = await acceptQuery(LIVE);
  socket.receive({ type: 'error', id: 0, problem: { status: 422 } });
  stopped.stop();
  expect(socket.sent.at(-1)).toEqual({ type: 'unsubscribe', id: 1 });
  send(row(1, 'a'), version());
  expect([failing.store.state.error, store.state.rows]).toEqual([{ status: 422 }, [{ n: 1 }]]);
  socket.close();
  await vi.advanceTimersByTimeAsync(500);
  expect(FakeSocket.last).not.toBe(socket);
  expect(ticket).toHaveBeenCalledOnce();
});

test('a query gets another socket if it has another ticket, or if the socket is full', async () => {
  for (let count = 0; count < 52; count++) startStore();
  expect((await acceptQuery(LIVE)).requests).toHaveLength(2);
  startStore({ ticket: tickets() });
  expect((await acceptQuery(LIVE)).requests).toHaveLength(1);
});

test('a query that the shared ticket lacks asks once for a new one', async () => {
  const ticket = tickets();
  startStore({ ticket });
  const socket = await acceptQuery(LIVE);
  const { store } = startStore({ ticket });
  for (let attempt = 0; attempt < 2; attempt++) {
    await vi.advanceTimersByTimeAsync(0);
    socket.receive({ type: 'error', problem: { status: 403 } });
  }
  expect(socket.sent.slice(2)).toMatchObject([{ id: 1 }, { token: 'lvt_2' }, { id: 2 }]);
  expect(store.state.error).toEqual({ status: 403 });
});

test.each([
  [{ ticket: () => null }, 401],
  [{ url: 'http://' }, 404],
  [{ params: [1n] }, 400],
])('the options %o end a query with the status %i', async (options, status) => {
  const { store } = startStore(options);
  await vi.advanceTimersByTimeAsync(0);
  FakeSocket.last.onopen?.();
  expect(store.state.error?.status).toBe(status);
  expect(vi.getTimerCount()).toBe(0);
});

test('a query whose source has changed waits for that name, and replaces its rows', async () => {
  const onWarning = vi.fn();
  const page = query({ url: OPTIONS.url, sql: 'SELECT', onRows: vi.fn(), onWarning });
  await acceptQuery({ kind: 'stream', push: true });
  send(row(1), { type: 'progress', cursor: 'old' });
  const missing = { status: 422, code: 'invalid-sql', detail: 'no stream' };
  for (const problem of [{ status: 409, code: 'query-changed', retryable: true }, missing, missing]) {
    FakeSocket.last.receive({ type: 'error', problem });
    await vi.advanceTimersByTimeAsync(5000);
  }
  expect([page.state.isFresh, onWarning.mock.calls]).toEqual([false, [['no stream']]]);
  expect(FakeSocket.last.requests[3]).not.toHaveProperty('cursor');
  send({ type: 'columns', kind: 'stream', push: true }, row(2), { type: 'progress', cursor: 'new' });
  expect(page.state).toMatchObject({ rows: [{ n: 2 }], isFresh: true, warnings: [] });
});

const MISSING = { status: 422, code: 'invalid-sql', detail: 'no view' };

test('a live query waits for a missing name, and ends with an error of its rows', async () => {
  const { store } = startStore({ onWarning: vi.fn() });
  const socket = await acceptQuery(LIVE);
  send(row(1, 'a'), version());
  for (let attempt = 0; attempt < 3; attempt++) {
    socket.receive({ type: 'error', problem: MISSING });
    await vi.advanceTimersByTimeAsync(5000);
  }
  expect(store.state).toMatchObject({ rows: [{ n: 1 }], isFresh: false, warnings: ['no view'] });
  expect(store).toHaveProperty('missingName', 'no view');
  await acceptQuery(LIVE);
  send(row(2, 'a'), version());
  expect(store).toHaveProperty('missingName', undefined);
  expect(store.state).toMatchObject({ rows: [{ n: 2 }], isFresh: true, warnings: [] });
  socket.receive({ type: 'error', problem: MISSING });
  await acceptQuery(LIVE);
  socket.receive({ type: 'error', problem: MISSING });
  expect(store.state.error).toEqual(MISSING);
});

test('the socket and the ticket outlive their last query for a second', async () => {
  const ticket = tickets();
  const first = startStore({ ticket });
  const socket = await acceptQuery(LIVE);
  first.stop();
  await vi.advanceTimersByTimeAsync(900);
  const second = startStore({ ticket });
  await vi.advanceTimersByTimeAsync(5000);
  expect([socket.requests.length, ticket.mock.calls.length]).toEqual([2, 1]);
  second.stop();
  await vi.advanceTimersByTimeAsync(1000);
  startStore({ ticket });
  expect((await acceptQuery(LIVE)).protocols[1]).toBe('levada.token.lvt_2');
});

test('with other parameters the rows stay as old ones, also over an error', async () => {
  const { store } = startStore({ params: ['a'] });
  const socket = await acceptQuery(LIVE);
  send(row(1, 'a'), version(), row(9, 'half'));
  for (const params of [['a'], [{}]]) store.setParams(params);
  await vi.advanceTimersByTimeAsync(0);
  expect(store.state).toMatchObject({ rows: [{ n: 1 }], isOld: true, isFresh: false, isLoading: false });
  store.setParams(['ab']);
  await acceptQuery(LIVE);
  send(row(2, 'b'), version());
  expect(store.state).toMatchObject({ rows: [{ n: 2 }], isOld: false, isFresh: true });
  expect(socket.requests).toMatchObject([{ params: ['a'] }, { params: [{}] }, { params: ['ab'] }]);
  store.setParams([{}]);
  await vi.advanceTimersByTimeAsync(0);
  socket.receive({ type: 'error', problem: MISSING });
  expect(store.state).toMatchObject({ rows: [{ n: 2 }], isOld: true, error: MISSING });
  store.setParams(['abc']);
  await acceptQuery(LIVE);
  send(row(3, 'c'), version());
  expect(store.state).toMatchObject({ rows: [{ n: 3 }], isOld: false, error: undefined });
});

/** Returns a function that says what has become of the promise: `waiting`, `synced`, or the code of its problem. */
function follow(promise: Promise<void>): () => Promise<string> {
  let outcome = 'waiting';
  promise.then(
    () => (outcome = 'synced'),
    (error: SyncError) => (outcome = error.problem.code),
  );
  return async () => {
    await vi.advanceTimersByTimeAsync(0);
    return outcome;
  };
}

function syncFrames(socket: FakeSocket) {
  return socket.sent.filter(({ type }) => type === 'sync');
}

test('a sync needs a frame or a subscription that was sent after its call', async () => {
  const { store } = startStore();
  const beforeStart = follow(store.sync());
  await vi.advanceTimersByTimeAsync(0);
  const socket = FakeSocket.last;
  socket.onopen?.();
  const afterStart = follow(store.sync());
  send({ type: 'columns', push: true, ...LIVE }, version());
  const later = follow(store.sync());
  expect([await beforeStart(), await afterStart()]).toEqual(['synced', 'waiting']);
  socket.receive({ type: 'synced', number: 2 });
  expect([await afterStart(), await later()]).toEqual(['synced', 'waiting']);
  expect(syncFrames(socket)).toMatchObject([{ number: 2 }, { number: 3 }]);
  socket.close();
  const second = await acceptQuery(LIVE);
  send(row(1, 'a'));
  expect(await later()).toBe('waiting');
  send(version());
  expect([await later(), syncFrames(second)]).toEqual(['synced', []]);
});

test('a query without a listener runs while a sync waits', async () => {
  const store = query({ url: OPTIONS.url, sql: 'LIVE SELECT' });
  const outcome = follow(store.sync());
  const socket = await acceptQuery(LIVE);
  send(row(1, 'a'), version());
  expect([await outcome(), store.state.rows]).toEqual(['synced', [{ n: 1 }]]);
  expect(socket.sent.at(-1)?.type).toBe('unsubscribe');
});

test('a sync is rejected by an error, after close, and without LIVE', async () => {
  const { store } = startStore();
  await acceptQuery(LIVE);
  send(version());
  const closed = follow(store.sync());
  store.close();
  expect([await closed(), await follow(store.sync())()]).toEqual(['closed', 'closed']);
  const ofPush = follow(startStore().store.sync());
  await acceptQuery({ kind: 'table' });
  const failed = follow(startStore().store.sync());
  await vi.advanceTimersByTimeAsync(0);
  FakeSocket.last.receive({ type: 'error', problem: MISSING });
  expect([await ofPush(), await failed()]).toEqual(['not-live', 'invalid-sql']);
});

test('the queries of one sync change in one step, from the start of its write', async () => {
  const seen: string[] = [];
  const stores = [0, 1].map(() => query({ url: OPTIONS.url, sql: 'LIVE SELECT', onRows: () => look() }));
  function look() {
    seen.push(stores.map(({ state }) => state.rows[0]?.n).join());
  }
  function change(id: number, n: number) {
    FakeSocket.last.receive({ type: 'sql', id, lines: [row(n, 'a'), version()] });
  }
  const socket = await acceptQuery(LIVE);
  socket.receive({ type: 'sql', id: 0, lines: [{ type: 'columns', push: true, ...LIVE }] });
  for (const id of [0, 1]) change(id, 1);
  seen.length = 0;
  for (const store of stores) store.subscribe(look);
  const outcome = follow(sync(new Promise((resolve) => setTimeout(resolve, 100)), ...stores));
  change(0, 2);
  expect([await outcome(), syncFrames(socket)]).toEqual(['waiting', []]);
  await vi.advanceTimersByTimeAsync(100);
  socket.receive({ type: 'synced', id: 0, number: 1 });
  change(1, 2);
  expect([await outcome(), seen]).toEqual(['waiting', ['1,1', '1,1']]);
  socket.receive({ type: 'synced', id: 1, number: 1 });
  expect([await outcome(), seen.slice(2)]).toEqual(['synced', ['2,2', '2,2', '2,2', '2,2']]);

  const slow = follow(sync(...stores));
  change(0, 3);
  await vi.advanceTimersByTimeAsync(5000);
  expect([await slow(), seen.at(-1)]).toEqual(['waiting', '3,2']);
  await expect(sync(stores[0]?.state as never)).rejects.toThrow('`query`');
});
