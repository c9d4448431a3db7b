// Requests about one processor. Definitions and values travel as text, so that they keep their digits.

import { api, rawBody, unwrap, type Schemas } from '../../api/client';
import type { operations } from '../../../generated/schema';
import { setAt } from '../../records/edit';
import { textAt } from '../../records/json';
import { parseKeepingValues } from '../../records/response';

/** A processor, with its definition in `text` exactly as it is stored. */
export type Processor = Schemas['Processor'] & { text: string };
export type StateEntry = Schemas['StateEntry'] & { value_text?: string };

export async function readProcessor(processor: string): Promise<Processor> {
  const body = await unwrap(
    api.GET('/v1/processors/{processor}', { params: { path: { processor } }, parseAs: 'text' }),
  );
  return { ...(JSON.parse(body) as Schemas['Processor']), text: textAt(body, '/document') ?? '{}' };
}

export function putProcessor(processor: string, document: string) {
  return unwrap(
    api.PUT('/v1/processors/{processor}', { params: { path: { processor } }, ...rawBody(document) }),
  );
}

export function controlProcessor(processor: string, action: 'pause' | 'resume') {
  return unwrap(api.POST(`/v1/processors/{processor}/${action}`, { params: { path: { processor } } }));
}

export function resetProcessor(processor: string, body: Schemas['ResetProcessor']) {
  return unwrap(api.POST('/v1/processors/{processor}/reset', { params: { path: { processor } }, body }));
}

/**
 * The options of a processor's dry run. `rules` is JSON; if it is set, the run is compared with the current
 * rules.
 */
export interface DryRunOptions {
  from?: string;
  signal?: AbortSignal;
  compare: boolean;
  until?: number;
  rules?: string;
}

export async function dryRunProcessor(
  processor: string,
  document: string,
  { compare, until, rules, from = 'tail:1000', signal }: DryRunOptions,
) {
  const limited = setAt(setAt(document, '/from', JSON.stringify(from)), '/max_records', '10000');
  const compared = setAt(limited, '/compare_with', compare && !rules ? '"active"' : undefined);
  const request = setAt(setAt(compared, '/until', until?.toString()), '/rules', rules);
  const body = await unwrap(
    api.POST('/v1/processors/{processor}/dry-run', {
      params: { path: { processor } },
      ...rawBody(request),
      parseAs: 'text',
      signal,
    }),
  );
  return parseKeepingValues(body) as Schemas['ProcessorDryRun'];
}

export const STATE_ENTRIES_MAX = 1000;

export async function readState(
  processor: string,
  query: operations['read_processor_state']['parameters']['query'],
) {
  const body = await unwrap(
    api.GET('/v1/processors/{processor}/state', { params: { path: { processor }, query }, parseAs: 'text' }),
  );
  return parseKeepingValues(body) as { entries: StateEntry[]; next_cursor: string | null };
}

export async function explainWindow(processor: string, key: string, window_start?: number) {
  const body = await unwrap(
    api.GET('/v1/processors/{processor}/explain', {
      params: { path: { processor }, query: { key, window_start } },
      parseAs: 'text',
    }),
  );
  return {
    ...(JSON.parse(body) as Schemas['WindowExplanation']),
    value: textAt(body, '/value'),
    recomputed: textAt(body, '/recomputed'),
  };
}
