// Reads the lists of tokens, principals, grants and quotas one page at a time. They can be too long to read
// whole.

import { api, unwrap } from './client';

const limit = 50;

export function readTokens(principal?: string, cursor?: string) {
  return unwrap(api.GET('/v1/tokens', { params: { query: { principal, cursor, limit } } }));
}

export function readPrincipals(prefix?: string, cursor?: string) {
  return unwrap(api.GET('/v1/principals', { params: { query: { prefix, cursor, limit } } }));
}

export function readGrants(to?: string, cursor?: string) {
  return unwrap(api.GET('/v1/grants', { params: { query: { to, cursor, limit } } }));
}

export function readQuotas(cursor?: string) {
  return unwrap(api.GET('/v1/quotas', { params: { query: { cursor, limit } } }));
}
