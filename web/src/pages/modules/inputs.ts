// The inputs of a module's dry run: their defaults, and the request.

import { api, rawBody, unwrap, type Schemas } from '../../api/client';
import { listTopics } from '../../api/lists';
import { countOffsets, readTopic } from '../../api/topics';
import { textAt, unquote } from '../../records/json';
import { parseKeepingValues } from '../../records/response';
import { session } from '../../state/session.svelte';
import { readProcessor } from '../processors/requests';
import { compactJson, setAt } from '../../records/edit';

export interface DryRunInputs {
  version?: number;
  /** The source of a script that runs in place of a stored version. */
  script?: string;
  /** The version to compare with; 0 for none. */
  against: number;
  world: Schemas['WorldWord'];
  topic: string;
  from: string;
  /** The size of the group for an assignor. */
  members: number;
  /** The module's config, as JSON text. */
  config: string;
}

export interface ConfigField {
  name: string;
  required: boolean;
  type?: unknown;
  description?: string;
}

const TRIAL_WORLDS = ['transform', 'stateful'] as const;

const EMPTY_VALUES: Record<string, unknown> = {
  number: 0,
  integer: 0,
  boolean: false,
  array: [],
  object: {},
};

/** The fields that the JSON Schema of a module's config names. */
export function configFields(version: Schemas['ModuleVersion'] | undefined): ConfigField[] {
  const schema = (version?.config_schema ?? {}) as {
    properties?: Record<string, object>;
    required?: string[];
  };
  return Object.entries(schema.properties ?? {}).map(([name, field]) => ({
    ...field,
    name,
    required: schema.required?.includes(name) ?? false,
  }));
}

/** A config with an empty value for each required field. */
export function emptyConfig(version: Schemas['ModuleVersion'] | undefined): string {
  const required = configFields(version).filter((field) => field.required);
  return JSON.stringify(
    Object.fromEntries(required.map(({ name, type }) => [name, EMPTY_VALUES[String(type)] ?? ''])),
  );
}

/**
 * The version that would repeat the failed calls in a trial of `tried`; `undefined` if no trial is possible. The broker also
 * checks the state versions and the uses.
 */
export function findFallback({ versions, active_version, trial }: Schemas['Module'], tried: number) {
  const previous = trial?.state === 'running' ? trial.previous : active_version;
  const both = versions.filter(({ version }) => version === tried || version === previous);
  const canRepeat = TRIAL_WORLDS.some((world) => both.every(({ worlds }) => worlds.includes(world)));
  return canRepeat && tried !== previous && tried !== active_version ? previous : undefined;
}

export interface Usage {
  topics: string[];
  topic?: string;
  config?: string;
  /**
   * A processor that uses the module as its aggregator or stateful module, and the text of its definition.
   */
  processor?: { name: string; text: string };
}

/** The topics that the user may read, and the topic and config with which the module is used now. */
export async function readUsage(module: Pick<Schemas['Module'], 'name' | 'used_by'>): Promise<Usage> {
  const readable = (await listTopics()).filter((topic) => !topic.internal && session.mayRead(topic));
  const topics = readable.map(({ name }) => name);
  const use = module.used_by.find(({ kind }) => kind !== 'assignor' && kind !== 'script');
  if (!use)
    return {
      topics,
      topic: readable.find(({ partitions }) => countOffsets(partitions) > 0)?.name ?? topics[0],
    };
  if (use.kind !== 'processor') {
    const body = await unwrap(
      api.GET('/v1/topics/{topic}', { params: { path: { topic: use.name } }, parseAs: 'text' }),
    );
    return { topics, topic: use.name, config: textAt(body, `/config/${use.kind}.config`) };
  }
  const { document, text } = await readProcessor(use.name);
  const steps = (document.steps ?? []).flatMap((_, index) => [
    `/steps/${index}/transform`,
    `/steps/${index}/call`,
  ]);
  const place = [...steps, '/aggregate', '/aggregate/sql/module', '/stateful'].find(
    (pointer) => unquote(textAt(text, `${pointer}/module`) ?? '').split('@')[0] === module.name,
  );
  const config = place && textAt(text, `${place}/config`);
  // A later stage of a query reads an internal topic.
  const topic = document.sources.find(({ topic }) => topics.includes(topic))?.topic ?? topics[0];
  const processor = place === '/aggregate' || place === '/stateful' ? { name: use.name, text } : undefined;
  return { topics, topic, config: config && compactJson(config), processor };
}

export async function activateVersion(module: string, version: number, trial_ms?: number) {
  const params = { path: { module, version }, query: { trial_ms } };
  await unwrap(api.POST('/v1/modules/{module}/versions/{version}/activate', { params }));
}

/**
 * Dry-runs a module. The config must be valid JSON. A stateful module has no dry run of its own, so it runs
 * in the dry run of a processor.
 */
export async function dryRun(module: string, inputs: DryRunInputs, signal?: AbortSignal) {
  const { version, script, against, world, topic, from, config } = inputs;
  const source =
    world === 'assignor'
      ? {
          topics: [{ topic, partitions: (await readTopic(topic)).partition_count }],
          members: Array.from({ length: inputs.members }, (_, index) => ({
            member_id: `member-${index + 1}`,
            instance_id: `member-${index + 1}`,
          })),
        }
      : { topic, from };
  return postDryRun(
    module,
    { world, version, script, compare_with: against || undefined, ...source },
    config,
    signal,
  );
}

export async function postDryRun(
  module: string,
  request: Schemas['DryRunModule'],
  config: string,
  signal?: AbortSignal,
) {
  const body = setAt(JSON.stringify(request), '/config', config);
  const text = await unwrap(
    api.POST('/v1/modules/{module}/dry-run', {
      params: { path: { module } },
      ...rawBody(body),
      parseAs: 'text',
      signal,
    }),
  );
  return parseKeepingValues(text) as Schemas['ModuleDryRun'];
}
