// What a broker cannot easily be made to do. server.spec.ts has the rest.
import { afterEach, expect, test, vi } from 'vitest';
import { createClient, type Param } from '../../client/server.js';

const levada = createClient({ url: 'http://127.0.0.1/broker/v1/' });
const COLUMNS = '{"type":"columns","columns":[],"push":false}\n';

/** Answers with one byte in each chunk. */
function serve(text: string, init?: ResponseInit) {
  const bytes = new TextEncoder().encode(text);
  const fetch = vi.fn(async ({ url }: Request) => {
    expect(url).toBe('http://127.0.0.1/broker/v1/sql');
    const body = new ReadableStream({
      start(controller) {
        for (const byte of bytes) controller.enqueue(Uint8Array.of(byte));
        controller.close();
      },
    });
    return new Response(body, init);
  });
  vi.stubGlobal('fetch', fetch);
  return fetch;
}

afterEach(() => {
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
});

test('lines and characters may be split anywhere, and warnings are logged', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {});
  const row = '{"type":"row","row":{"a":"🌊","b":[-9007199254740993,9007199254740991,0.12345678901234567]}}';
  serve(`${COLUMNS}${row}\n{"type":"warning","code":"late","detail":"too late"}\n{"type":"end"}\n`);
  const { rows } = await levada.sql('SELECT');
  expect(rows).toEqual([
    { a: '🌊', b: [-9007199254740993n, 9007199254740991, Number('0.12345678901234567')] },
  ]);
  expect(warn.mock.calls).toEqual([['levada: too late (late)']]);
});

test.each([
  ['a result without its end', `${COLUMNS}{"type":"row","row":{}}\n`, 200, true],
  ['half a line', '{"type":"do', 200, true],
  ['an empty response', '', 200, true],
  ['the error of a proxy', '<h1>Bad Gateway</h1>', 502, true],
  ['a wrong address', '<h1>Not Found</h1>', 404, false],
])('%s is no response', async (_, text, status, retryable) => {
  serve(text, { status });
  await expect(levada.sql('SELECT')).rejects.toMatchObject({
    code: 'no-response',
    effect: 'possible',
    retryable,
  });
});

test('a query that fails after its first rows rejects with its problem', async () => {
  serve(
    `${COLUMNS}{"type":"row","row":{}}\n{"type":"problem","problem":{"code":"sql-too-large","detail":"d"}}\n`,
  );
  await expect(levada.sql('SELECT')).rejects.toMatchObject({ code: 'sql-too-large', message: 'd' });
});

test('an aborted call rejects with the reason of its signal', async () => {
  vi.stubGlobal('fetch', async ({ signal }: Request) => signal.throwIfAborted());
  await expect(levada.sql('SELECT', [], { signal: AbortSignal.abort('enough') })).rejects.toBe('enough');
});

test.each([[undefined], [NaN], [[1, undefined]], [new Date('never')], [{ x: NaN }], [{ x: [undefined] }]])(
  '%s is not sent as NULL',
  async (value) => {
    const fetch = serve('');
    const params = [1, value] as NonNullable<Param>[];
    await expect(levada.sql('DELETE', params)).rejects.toThrow(/parameter 2 (is|has)/);
    await expect(levada.ticket({ queries: { q: { sql: 'SELECT', params } } })).rejects.toThrow(
      /parameter 2 (is|has)/,
    );
    expect(fetch).not.toHaveBeenCalled();
  },
);

test('a bigint keeps its digits at any depth of a parameter', async () => {
  const fetch = serve('{"type":"done"}\n');
  await levada.sql('INSERT', [1n, { id: 2n ** 60n, in: [-3n, new Date(0)], unset: undefined }]);
  expect(await fetch.mock.calls[0]?.[0].text()).toContain(
    '[1,{"id":1152921504606846976,"in":[-3,"1970-01-01T00:00:00.000Z"]}]',
  );
});
