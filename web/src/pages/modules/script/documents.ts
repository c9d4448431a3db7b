// The processor in which a script is tried, and which the editor creates for it.

import { ApiError, type Schemas } from '../../../api/client';
import { setAt } from '../../../records/edit';
import { textAt } from '../../../records/json';

/** How a processor forms its groups and windows. `time` is empty for the timestamp of a record. */
export interface Grouping {
  by: string;
  time: string;
  timeUnit?: 's' | 'ms';
  window: string;
  sizeMs: number;
  /** Absent for the default grace period. */
  graceMs?: number;
}

interface Parts {
  world: Schemas['WorldWord'];
  script: string;
  topic: string;
  /** The module's config, as JSON text. */
  config: string;
  grouping: Grouping;
  /** The outputs that the script has named in its dry run. */
  outputs?: string[];
}

/** The value of `by` that groups by the record's key. */
export const BY_KEY = 'key';
/** The value of `by` for one group of all records. */
export const ONE_GROUP = 'all';
/** The number of hopping windows that begin within one window size. */
export const HOPS = 4;

/**
 * The outputs that a script names with `to: 'NAME'`, including those in conditional branches, which a dry run
 * may never reach.
 */
function outputsInText(script: string): string[] {
  return Array.from(script.matchAll(/\bto(:\s*[^,;}\n]*)/g)).flatMap(([, expression = '']) =>
    Array.from(expression.matchAll(/[?:]\s*['"]([\w.-]+)['"](?!\s*[+=!.])/g), ([, name = '']) => name),
  );
}

/** The topics that a new processor writes: its sink, and one for each output in its script's text or dry run. */
export function writtenTopics(name: string, parts: Pick<Parts, 'world' | 'script' | 'outputs'>) {
  const hasOutputs = parts.world === 'stateful' || parts.world === 'transform';
  const names = hasOutputs ? [...outputsInText(parts.script), ...(parts.outputs ?? [])] : [];
  const sink = `${name}-out`;
  const outputs = Object.fromEntries(names.map((to) => [to, { topic: `${sink}-${to}` }]));
  return { sink, outputs, topics: [sink, ...Object.values(outputs).map(({ topic }) => topic)] };
}

/** The definition of a new processor with the module `name`. */
export function newDocument(name: string, parts: Parts): string {
  const { world, topic, config, grouping } = parts;
  const { sink, outputs } = writtenTopics(name, parts);
  const use = { module: name, outputs: Object.keys(outputs).length > 0 ? outputs : undefined };
  // The new topics have no schema, so they get JSON also from a source that has one.
  const ends = { sources: [{ topic }], sink: { topic: sink, format: 'json' } };
  if (world === 'transform')
    return setAt(
      JSON.stringify({ ...ends, steps: [{ transform: use }] }),
      '/steps/0/transform/config',
      config,
    );

  const { by, time, timeUnit } = grouping;
  const window = windowOf(grouping);
  // With a stream time for each task, the windows and timers of a quiet key would wait.
  const operator =
    world === 'stateful'
      ? { stateful: { ...use, shared_time: true } }
      : { aggregate: use, window, shared_time: window && true };
  const document = {
    ...ends,
    group_by: by === BY_KEY ? undefined : { json: by === ONE_GROUP ? [] : by },
    timestamp: time ? { json: time, unit: timeUnit === 's' ? timeUnit : undefined } : undefined,
    ...operator,
  };
  return setAt(JSON.stringify(document), `${operatorPointer(world)}/config`, config);
}

/**
 * Sends a processor definition. A cluster that is being upgraded may not know `sink.format` yet, and then
 * gets the definition without it.
 */
export async function sendDocument<T>(document: string, send: (document: string) => Promise<T>): Promise<T> {
  try {
    return await send(document);
  } catch (error) {
    if (!ApiError.from(error).at('/sink/format')) throw error;
    return send(setAt(document, '/sink/format', undefined));
  }
}

/**
 * Adapts the definition of a processor for a dry run: it uses the module `name`, and emits each window as a
 * plain row.
 */
export function asTried(document: string, name: string, { world, config }: Parts): string {
  const pointer = operatorPointer(world);
  let plain = ['/emit', '/after'].reduce((text, part) => setAt(text, part, undefined), document);
  // The schema of the real sink would refuse plain rows.
  if (world === 'aggregator') plain = setAt(plain, '/sink', JSON.stringify({ topic: `${name}-tried` }));
  return setAt(setAt(plain, `${pointer}/module`, JSON.stringify(name)), `${pointer}/config`, config);
}

export function windowIn(document: string): Schemas['ProcessorWindow'] | undefined {
  const text = textAt(document, '/window');
  return text === undefined ? undefined : (JSON.parse(text) as Schemas['ProcessorWindow']);
}

export function operatorPointer(world: Schemas['WorldWord']): string {
  return world === 'stateful' ? '/stateful' : '/aggregate';
}

function windowOf({ window, sizeMs, graceMs: grace_ms }: Grouping): Schemas['ProcessorWindow'] | undefined {
  return {
    tumbling: { tumbling: { size_ms: sizeMs, grace_ms } },
    hopping: { hopping: { size_ms: sizeMs, advance_ms: Math.ceil(sizeMs / HOPS), grace_ms } },
    sliding: { sliding: { difference_ms: sizeMs, grace_ms } },
    session: { session: { gap_ms: sizeMs, grace_ms } },
  }[window];
}
