// Requests to `POST /v1/sql`.

import { api, ApiError, unwrap, type Schemas } from '../../api/client';

const LINE_FEED = 10;

/** Yields the lines of the response in batches as they arrive. Throws an `ApiError` if the request fails. */
export async function* streamLines(
  body: Schemas['SqlRequest'],
  signal: AbortSignal,
): AsyncGenerator<string[]> {
  const stream = await unwrap(api.POST('/v1/sql', { body, signal, parseAs: 'stream' }));
  if (stream) yield* splitLines(stream);
}

/**
 * Splits a stream into lines. Each line is decoded by itself, because a substring would keep all of the
 * longer string in memory.
 */
export async function* splitLines(stream: ReadableStream<Uint8Array>): AsyncGenerator<string[]> {
  const reader = stream.getReader();
  const decoder = new TextDecoder();
  let unfinished = '';
  for (;;) {
    const { value: bytes } = await reader.read().catch(() => {
      throw new ApiError('The connection to the broker was lost.');
    });
    if (!bytes) return;
    const lines = [];
    let start = 0;
    for (let end = bytes.indexOf(LINE_FEED); end >= 0; end = bytes.indexOf(LINE_FEED, start)) {
      lines.push(unfinished + decoder.decode(bytes.subarray(start, end)));
      unfinished = '';
      start = end + 1;
    }
    unfinished += decoder.decode(bytes.subarray(start), { stream: true });
    yield lines;
  }
}

/**
 * Runs a statement, and returns all lines of its short response. Do not use it for queries, whose rows would
 * lose digits.
 */
export async function runStatement(body: Schemas['SqlRequest']): Promise<Schemas['SqlLine'][]> {
  const { lines } = await unwrap(api.POST('/v1/sql', { body, headers: { Accept: 'application/json' } }));
  const problem = lines.at(-1)?.problem;
  if (problem) throw ApiError.from(problem);
  return lines;
}
