// SQL and tickets for an application's server. It needs no build and no dependency. The types are in server.d.ts.

/** @typedef {import('./server.js').Problem} Problem */

export const FROM_PAGE = Symbol('FROM_PAGE');

export class LevadaError extends Error {
  /**
   * @param {Problem} problem
   * @param {ErrorOptions} [options]
   */
  constructor(problem, options) {
    super(problem.detail, options);
    this.name = 'LevadaError';
    this.code = problem.code;
    this.retryable = problem.retryable;
    this.effect = problem.effect;
    this.problem = problem;
  }
}

/** @type {typeof import('./server.js').createClient} */
export function createClient({ url, token, onWarning = logWarning }) {
  const root = `${new URL(url).href.replace(/(\/v1)?\/*$/, '')}/v1`;
  const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) };
  return {
    async sql(text, params = [], { idempotencyKey, strictChanges, waitMs, signal } = {}) {
      const fields = { sql: text, wait_ms: waitMs, strict_changes: strictChanges };
      const body = withField(fields, 'params', paramsText(params));
      const ofKey = idempotencyKey === undefined ? {} : { 'idempotency-key': idempotencyKey };
      const request = { headers: { ...headers, ...ofKey, accept: 'application/x-ndjson' }, body, signal };
      const result = await post(`${root}/sql`, request, readResult);
      result.warnings.forEach((warning) => onWarning(warning));
      return result;
    },

    async ticket({ queries = {}, lifetimeMs, signal, ...fields }) {
      const named = Object.entries(queries).map(
        ([name, query]) => `${JSON.stringify(name)}:${queryText(query)}`,
      );
      const body = withField({ ...fields, lifetime_ms: lifetimeMs }, 'queries', `{${named.join()}}`);
      const created = await post(`${root}/tickets`, { headers, body, signal }, (response) => response.json());
      const { ticket, expires_at: expiresAt, warnings = [] } = created;
      warnings.forEach((warning) => onWarning(warning));
      return { ticket, expiresAt, warnings };
    },
  };
}

/** @param {import('./server.js').Warning} warning */
function logWarning({ query, code, detail }) {
  console.warn(`levada: ${query ? `query ${query}: ` : ''}${detail} (${code})`);
}

/**
 * @template T
 * @param {string} url
 * @param {RequestInit} options
 * @param {(response: Response) => Promise<T>} read gets a successful response
 * @returns {Promise<T>}
 */
async function post(url, options, read) {
  // An invalid header is the caller's mistake, and no lost response.
  const request = new Request(url, { method: 'POST', ...options });
  try {
    const response = await fetch(request);
    if (response.ok) return await read(response);
    const isProblem = response.headers.get('content-type')?.startsWith('application/problem+json');
    if (isProblem) throw new LevadaError(await response.json());
    await response.body?.cancel();
    throw new LevadaError(noResponse(`${url} answered with status ${response.status}`, response.status));
  } catch (error) {
    if (error instanceof LevadaError) throw error;
    options.signal?.throwIfAborted();
    const reason = error.cause?.message || error.message;
    throw new LevadaError(noResponse(`no complete response from ${url}: ${reason}`), { cause: error });
  }
}

/**
 * For a failure of the network, or a response that is not the broker's, such as that of a proxy.
 * @param {string} detail
 * @returns {Problem}
 */
function noResponse(detail, status = 0) {
  const retryable = status === 0 || status === 429 || status >= 500;
  return { status, code: 'no-response', detail, retryable, effect: 'possible' };
}

/**
 * @param {Response} response
 * @returns {Promise<import('./server.js').SqlResult>}
 */
async function readResult(response) {
  const result = { rows: [], columns: [], changedRows: undefined, warnings: [] };
  let isComplete = false;
  let hasChanged = false;
  for await (const { type, ...line } of linesOf(response)) {
    if (type === 'problem') throw new LevadaError(line.problem);
    if (type === 'columns' && line.push) {
      const detail = 'sql() waits for the end of the result: remove LIVE or EMIT CHANGES, or use query()';
      const effect = hasChanged ? 'partial' : 'none';
      throw new LevadaError({ status: 422, code: 'endless-query', detail, retryable: false, effect });
    }
    if (type === 'columns') result.columns = line.columns;
    if (type === 'row') result.rows.push(line.row);
    if (type === 'warning') result.warnings.push(line);
    if (type === 'done' && line.rows !== undefined)
      result.changedRows = (result.changedRows ?? 0) + line.rows;
    if (type === 'done' || type === 'columns' || type === 'end') isComplete = type !== 'columns';
    hasChanged ||= type === 'done' && line.statement !== 'SET';
  }
  if (!isComplete) throw new Error('it has ended before its last line');
  return result;
}

/**
 * The lines of NDJSON as they come. Leaving the loop closes the response.
 * @param {Response} response
 */
async function* linesOf(response) {
  const decoder = new TextDecoder();
  let rest = '';
  for await (const chunk of response.body) {
    const lines = decoder.decode(chunk, { stream: true }).split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop();
    for (const line of lines) if (line) yield parseExactly(line);
  }
  if (rest) yield parseExactly(rest);
}

/**
 * `JSON.parse` would round a large ID to that of another row.
 * @param {string} text
 */
function parseExactly(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, { source }) =>
    typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source)
      ? BigInt(source)
      : value,
  );
}

/** @param {import('./server.js').TicketQuery} query */
function queryText({ params = [], idleMs, ...fields }) {
  const ofPage = params.flatMap((value, index) => (value === FROM_PAGE ? [index + 1] : []));
  const values = params.map((value) => (value === FROM_PAGE ? null : value));
  return withField({ page_params: ofPage, idle_ms: idleMs, ...fields }, 'params', paramsText(values));
}

/** @param {readonly unknown[]} params */
function paramsText(params) {
  if (!Array.isArray(params)) throw new TypeError('levada: params must be an array, with a value for each ?');
  return `[${Array.from(params, (value, index) => valueText(value, index + 1)).join()}]`;
}

/**
 * `JSON.stringify` would send `NaN` and a variable that was not set as NULL, and cannot write a `bigint`.
 * A field that is `undefined` is left out, as usual.
 * @param {unknown} value
 * @param {number} position of its `?`
 * @returns {string}
 */
function valueText(value, position) {
  /** @param {unknown} part */
  const invalid = (part) =>
    new TypeError(
      `levada: parameter ${position} ${Object.is(part, value) ? 'is' : 'has'} ${String(part)}: pass null for NULL`,
    );
  const text = JSON.stringify(value, function (name, converted) {
    const part = this[name];
    if (typeof part === 'bigint') return JSON.rawJSON(String(part));
    const isMissing = converted === undefined && Array.isArray(this);
    const isNotFinite = typeof converted === 'number' && !Number.isFinite(converted);
    if (isMissing || isNotFinite || (converted === null && part instanceof Date)) throw invalid(part);
    return converted;
  });
  if (text === undefined) throw invalid(value);
  return text;
}

/**
 * An object as JSON, with one more field.
 * @param {object} fields
 * @param {string} name
 * @param {string} json its value
 */
function withField(fields, name, json) {
  const others = JSON.stringify(fields).slice(1, -1);
  return `{${others && `${others},`}"${name}":${json}}`;
}
