// The typed client of the HTTP API. Every failure becomes an `ApiError`.

import createClient from 'openapi-fetch';
import type { components, paths } from '../../generated/schema';

export type Schemas = components['schemas'];

export const api = createClient<paths>();

/** A failed request. `problem` is absent if the broker did not send one. */
export class ApiError extends Error {
  readonly problem: Schemas['Problem'] | undefined;

  constructor(message: string, problem?: Schemas['Problem']) {
    super(message);
    this.problem = problem;
  }

  static from(error: unknown): ApiError {
    if (error instanceof ApiError) return error;
    if (isProblem(error)) return new ApiError(error.detail, error);
    return new ApiError(error instanceof Error ? error.message : String(error));
  }

  /** Whether the request failed for lack of a permission. The message names the permission. */
  get isDenied(): boolean {
    return this.problem?.code === 'denied';
  }

  /** What the broker says about the field at a JSON pointer, or about a part of that field. */
  at(pointer: string): string | undefined {
    return this.problem?.errors?.find((error) => `${error.pointer}/`.startsWith(`${pointer}/`))?.detail;
  }
}

/** Returns the body of a successful response, and throws an `ApiError` otherwise. */
export async function unwrap<T>(
  request: Promise<{ data?: T; error?: unknown; response: Response }>,
): Promise<T> {
  const { data, error, response } = await request.catch(() => {
    throw new ApiError('The broker does not respond.');
  });
  if (response.ok) return data as T;
  if (isRegistryError(error)) throw ApiError.from(toProblem(error, response.status));
  throw isProblem(error)
    ? ApiError.from(error)
    : new ApiError(`The broker returned status ${response.status}.`);
}

/** Request options that send a body unchanged, so that no digit passes through `Number`. */
export function rawBody(body: string | Blob, contentType = 'application/json') {
  return { body: body as never, bodySerializer: () => body, headers: { 'Content-Type': contentType } };
}

function isProblem(value: unknown): value is Schemas['Problem'] {
  return typeof value === 'object' && value !== null && 'code' in value && 'detail' in value;
}

function isRegistryError(value: unknown): value is Schemas['ConfluentError'] {
  return typeof value === 'object' && value !== null && 'error_code' in value && 'message' in value;
}

/**
 * Converts an error of the schema registry, whose routes use Confluent's format, to the fields of a problem
 * that pages branch on.
 */
function toProblem({ message }: Schemas['ConfluentError'], status: number) {
  const code = status === 403 ? 'denied' : undefined;
  return { code, detail: message, status, retryable: status === 429 || status >= 500 };
}
