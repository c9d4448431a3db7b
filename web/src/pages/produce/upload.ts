// Sends a file to the broker: its bytes in one request, or in parts if the broker takes no request of that size.

import { api, ApiError, rawBody, unwrap, type Schemas } from '../../api/client';
import type { operations } from '../../../generated/schema';
import { formatCount } from '../../format';
import { readText } from '../../records/file';
import { randomUuid } from './draft';
import { canCut, readParts, shiftLines, withoutLines, type FilePart, type Format } from './parts';

type Query = NonNullable<operations['produce_values']['parameters']['query']>;

export interface Upload {
  topic: string;
  file: Blob;
  /** The start of the file's text; empty if the browser cannot read it. */
  start: string;
  format: Format;
  /** How the broker reads the values. */
  options: Query;
}

/** Collects the results while the file is sent. */
export interface Tally {
  stored: number;
  /** The progress, from 0 to 1. */
  progress: number;
  readonly stopped: boolean;
  /** Counts the results of a request. `describe` names the record with an index. */
  count: (records: Schemas['Placement'][], describe: (index: number) => string) => void;
  reject: (reason: string) => void;
  /** Receives a note on what the broker decided while it read a table. */
  note: (text: string) => void;
}

/** The default of `--max-body-bytes`. */
const BODY_BYTES_MAX = 16 * 1024 * 1024;
/**
 * The maximum number of invalid lines to skip in one request. With more, the file or an option is wrong as a
 * whole.
 */
const SKIPPED_LINES_MAX = 99;
const ATTEMPTS = 4;
const RETRY_MS = 1000;

export async function sendFile(upload: Upload, tally: Tally): Promise<void> {
  const { file, start, format, options } = upload;
  const hasParts = canCut(format, start);
  if (format !== 'records' && (file.size <= BODY_BYTES_MAX || !hasParts)) {
    try {
      return await sendValues(upload, file, 1, tally);
    } catch (error) {
      if (!hasParts || ApiError.from(error).problem?.code !== 'body-too-large') throw explain(error, 1);
    }
  }
  for await (const part of readParts(file, format, options.encoding)) {
    if (tally.stopped) return;
    try {
      if (format === 'records') await sendRecords(upload.topic, part, tally);
      else await sendValues(upload, part.text, part.firstLine, tally);
    } catch (error) {
      throw explain(error, part.firstLine);
    }
    tally.progress = part.bytes / file.size;
  }
}

/**
 * Sends values, of which the broker stores all or none. If the broker rejects single lines of NDJSON, the
 * request is repeated without them.
 */
async function sendValues(upload: Upload, original: Blob | string, firstLine: number, tally: Tally) {
  const rejected = new Map<number, string>();
  let body = original;
  let answer: Schemas['ProduceAnswer'] | undefined;
  while (!answer) {
    try {
      answer = await postValues(upload, body);
    } catch (error) {
      const lines = rejectedLines(error).filter(([line]) => !rejected.has(line));
      for (const [line, reason] of lines) rejected.set(line, reason);
      const canSkip = upload.format === 'json' && lines.length > 0 && rejected.size <= SKIPPED_LINES_MAX;
      if (!canSkip) throw error;
      const text =
        typeof body === 'string' ? body : await readText(body, upload.options.encoding).catch(() => '');
      const rest = withoutLines(text, new Set(rejected.keys()));
      if (!rest?.trim()) throw error;
      body = rest;
    }
  }
  for (const reason of rejected.values()) tally.reject(reword(reason, firstLine).replace(/^line/, 'Line'));
  for (const note of answer.notes ?? []) tally.note(reword(note, firstLine).replace(/^line/, 'Line'));
  tally.count(answer.records, (index) => `Value ${formatCount(index + 1)}, counted from line ${firstLine}`);
}

/**
 * Posts values, and returns the result of each. Thanks to the idempotency key, a retry stores only the values
 * that an unavailable partition has missed.
 */
async function postValues({ topic, format, options }: Upload, body: Blob | string) {
  // The browser sends a text as UTF-8, whatever the file had.
  const query = { ...options, format, ...(typeof body === 'string' && { encoding: undefined }) };
  const params = { path: { topic }, query, header: { 'Idempotency-Key': randomUuid() } };
  let partial: Schemas['Placement'][] | undefined;
  for (let attempt = 1; ; attempt += 1) {
    try {
      const request = { params, ...rawBody(body, 'application/octet-stream') };
      return await unwrap(api.POST('/v1/topics/{topic}/values', request));
    } catch (error) {
      const { problem } = ApiError.from(error);
      // The schema cannot describe a problem inside of a problem.
      partial = (problem?.records as typeof partial) ?? partial;
      if (problem?.retryable && attempt < ATTEMPTS)
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      else if (partial) return { records: partial };
      else throw error;
    }
  }
}

async function sendRecords(topic: string, { text, firstLine }: FilePart, tally: Tally) {
  const params = { path: { topic }, query: { results: 'refused' as const } };
  const response = await unwrap(
    api.POST('/v1/topics/{topic}/records', {
      params,
      parseAs: 'text',
      ...rawBody(text, 'application/x-ndjson'),
    }),
  );
  for (const line of response.trim().split('\n')) {
    const result = JSON.parse(line) as Schemas['LineAnswer'];
    if ('done' in result) {
      tally.stored += result.accepted;
      // It is about the rest of the part only, so `explain` must not take it for the problem of the request.
      if (result.problem) throw new ApiError(result.problem.detail);
    } else if ('problem' in result) {
      tally.reject(`Line ${firstLine + result.line - 1}: ${result.problem.detail}`);
    }
  }
}

/** The lines for which the broker has rejected a request, with the reasons. */
function rejectedLines(error: unknown): [line: number, reason: string][] {
  const { problem } = ApiError.from(error);
  if (problem?.effect !== 'none' || problem.retryable || problem.code === 'body-too-large') return [];
  return [problem, ...(problem.errors ?? [])].flatMap(({ detail }) => {
    const line = /^line (\d+): /.exec(detail)?.[1];
    return line ? [[Number(line), detail] as [number, string]] : [];
  });
}

/**
 * Rewrites the error of the request that begins at `firstLine`: it gets the line numbers of the file, and
 * says what was not stored.
 */
function explain(error: unknown, firstLine: number): ApiError {
  const { message, problem } = ApiError.from(error);
  const missing = firstLine === 1 ? 'Nothing' : `From line ${firstLine} on, nothing`;
  const effect =
    problem?.effect === 'none' ? `${missing} was stored` : `The upload failed at line ${firstLine} or later`;
  const errors = problem?.errors?.map((each) => ({ ...each, detail: reword(each.detail, firstLine) }));
  const advice =
    problem?.code === 'body-too-large' ? '. The command levada produce reads files of any size.' : '';
  return new ApiError(`${effect}: ${reword(message, firstLine)}${advice}`, problem && { ...problem, errors });
}

/**
 * Adapts a broker message to this page. The broker names a remedy as a parameter, like `?header_line=N`,
 * which is a form field here.
 */
function reword(message: string, firstLine: number): string {
  return shiftLines(message, firstLine).replace(
    /; \?(\w+)=(\S+)/g,
    (_, name: string, value: string) =>
      `; the option “${name.replace('_', ' ')}” (${value.replaceAll('|', ', ')})`,
  );
}
