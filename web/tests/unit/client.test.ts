import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { subscribe } from '../../src/client/levada';

class FakeSocket {
  static last: FakeSocket;
  sent: unknown[] = [];
  onopen?: () => void;
  onclose?: () => void;
  onmessage?: (event: { data: string }) => void;

  constructor() {
    FakeSocket.last = this;
  }

  send(text: string) {
    this.sent.push(JSON.parse(text));
  }

  close() {
    this.onclose?.();
  }

  receive(frame: object) {
    this.onmessage?.({ data: JSON.stringify(frame) });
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
function accept(): FakeSocket {
  vi.advanceTimersByTime(5000);
  FakeSocket.last.onopen?.();
  FakeSocket.last.receive({ type: 'subscribed', cursor: 'start' });
  return FakeSocket.last;
}

beforeEach(() => {
  vi.useFakeTimers();
  vi.stubGlobal('WebSocket', FakeSocket);
});
afterEach(() => vi.useRealTimers());

test('it resumes after the last record, and grants credit only for handled records', async () => {
  subscribe({ ...OPTIONS, onRecords: () => new Promise((resolve) => setTimeout(resolve, 9000)) });
  const first = accept();
  first.receive({ type: 'records', records: [{}, {}, {}], cursor: 'three', lag: 0 });
  first.close();
  const second = accept();
  await vi.advanceTimersByTimeAsync(3000);
  expect(first.sent).toMatchObject([{ from: 'latest' }, { records: 10 }]);
  expect(second.sent).toMatchObject([{ cursor: 'three' }, { records: 7 }]);
  await vi.advanceTimersByTimeAsync(1000);
  expect(second.sent.at(-1)).toMatchObject({ records: 3 });
});

test('a silent connection is replaced, and continues where "latest" was', () => {
  subscribe(OPTIONS);
  const first = accept();
  vi.advanceTimersByTime(40_000);
  expect(first.sent.at(-1)).toEqual({ type: 'ping' });
  expect(accept().sent[0]).toMatchObject({ cursor: 'start' });
});

test('dropped records add up over connections', () => {
  const onProgress = vi.fn();
  subscribe({ ...OPTIONS, onProgress });
  accept().receive({ type: 'progress', cursor: 'a', lag: 9, dropped: 5 });
  FakeSocket.last.receive({ type: 'error', problem: { retryable: true } });
  accept().receive({ type: 'progress', cursor: 'b', lag: 7, dropped: 2 });
  expect(onProgress).toHaveBeenLastCalledWith({ cursor: 'b', lag: 7, dropped: 7 });
});

test('nothing is retried after a permanent error or after close', () => {
  const onError = vi.fn();
  subscribe({ ...OPTIONS, onError });
  accept().receive({ type: 'error', problem: { retryable: false } });
  expect(onError).toHaveBeenCalledOnce();
  const subscription = subscribe(OPTIONS);
  accept().close();
  subscription.close();
  expect(vi.getTimerCount()).toBe(0);
});
