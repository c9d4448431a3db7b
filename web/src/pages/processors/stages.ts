// A processor in words and counts: the stages that a record passes, and its state.

import type { Schemas } from '../../api/client';
import { sum } from '../../collections';
import { formatDuration, plural } from '../../format';
import { href } from '../../links';
import { readFields, textAt, unquote } from '../../records/json';
import type { Processor } from './requests';

type Document = Schemas['ProcessorDocument'];

export interface Stage {
  name: string;
  note: string;
  link?: string;
  /** How many records it has passed on. */
  count?: number;
  /** Records that leave the stream here. */
  spills?: { count: number; text: string; link: string; failed?: boolean }[];
}

export const FILTER_TESTS: Record<string, string> = {
  equals: 'is',
  not_equals: 'is not',
  greater: 'is above',
  less: 'is below',
  contains: 'contains',
  exists: 'exists',
};

/** What the pointers of a new key can point into. The first is the broker's default. */
export const KEY_SOURCES = { value: 'the value', key: 'the key' };

/** The tasks that read the sources. A processor that regroups its records has more tasks, which read an internal topic. */
export function sourceTasks({ tasks }: { tasks: Schemas['ProcessorTask'][] }) {
  return tasks.filter(({ topic }) => !topic.startsWith('__processor.'));
}

/** The tasks that have the windows and write to the sink. */
export function sinkTasks({ tasks }: Processor) {
  const internal = tasks.filter(({ topic }) => topic.startsWith('__processor.'));
  return internal.length > 0 ? internal : tasks;
}

export function stagesOf(processor: Processor): Stage[] {
  const { name, document, tasks } = processor;
  const readers = sourceTasks(processor);
  const topics = document.sources.map(({ topic }) => topic);
  const errors = href('processors', name, { tab: 'errors' });
  const source: Stage = {
    name: topics.join(', '),
    note: plural(readers.length, 'partition') + describeTime(document),
    link: href('topics', topics[0]),
    count: sum(readers, (task) => task.records_in),
    // The broker counts these for the whole processor, not for each step.
    spills: [
      { count: sum(tasks, (task) => task.errors), text: 'failed', link: errors, failed: true },
      { count: sum(tasks, (task) => task.skipped), text: 'skipped', link: errors },
    ],
  };
  const steps = (document.steps ?? []).map((step, index) => ({
    ...describeStep(step, textAt(processor.text, `/steps/${index}`) ?? ''),
    count: sum(readers, (task) => task.steps_out[index] ?? 0),
  }));
  const stages: Stage[] = [source, ...steps];
  const grouping = typeof document.group_by === 'object' ? describeKey(document.group_by) : 'by key';
  if (document.window) {
    const link = document.late ? href('topics', document.late.topic) : errors;
    stages.push({
      ...describeWindow(document.window),
      spills: [
        {
          count: sum(tasks, (task) => task.dropped_late),
          text: document.window.hopping ? 'times late' : 'late',
          link,
        },
      ],
    });
  }
  if (document.aggregate)
    stages.push({
      ...describeAggregate(document.aggregate),
      note: grouping,
      count: sum(sinkTasks(processor), (task) => task.records_out),
    });
  const rows = document.emit === 'final' ? 'one row per window' : 'one row per change';
  return [
    ...stages,
    {
      name: document.sink.topic,
      note: document.aggregate ? rows : 'sink',
      link: href('topics', document.sink.topic),
    },
  ];
}

/** What a processor computes, in a few words. */
export function summaryOf({ aggregate, window, steps = [] }: Document): string {
  if (!aggregate) return steps.map((step) => describeStep(step, '').name).join(', ') || 'copy';
  return `${describeAggregate(aggregate).name}, ${window ? describeWindow(window).name : 'no window'}`;
}

export function statusOf({ state, tasks, warning }: Pick<Processor, 'state' | 'tasks' | 'warning'>) {
  if (state === 'failed') return { kind: 'failed', text: 'failed' } as const;
  if (state === 'paused') return { kind: 'idle', text: 'paused' } as const;
  if (tasks.some(({ waiting }) => waiting)) return { kind: 'waiting', text: 'waiting' } as const;
  return { kind: warning ? 'waiting' : 'running', text: 'running' } as const;
}

/** The causes of a warning. Each begins with its count; after other semicolons comes the remedy of the same cause. */
export function causesOf(warning: string): string[] {
  return warning.split(/; (?=\d)/);
}

function describeTime({ timestamp }: Document): string {
  if (typeof timestamp !== 'object') return '';
  return `, time at ${timestamp.json}${timestamp.unit ? ` in ${timestamp.unit}` : ''}`;
}

function describeKey({ json, of }: Schemas['JsonKey']): string {
  const pointers = [json].flat();
  if (pointers.length === 0) return 'all in one group';
  return `by ${pointers.join(', ')}${of === 'key' ? ' of the key' : ''}`;
}

function describeStep({ transform, rekey, map }: Schemas['ProcessorStep'], text: string): Stage {
  if (transform) return describeModule(transform.module);
  if (rekey) return { name: 'rekey', note: describeKey(rekey) };
  if (map) return { name: 'map', note: Object.keys(map).join(', ') };
  const tests = readFields(textAt(text, '/filter') ?? '')
    .filter(({ name }) => name !== 'json')
    .map((test) => `${FILTER_TESTS[test.name] ?? test.name} ${test.text}`);
  return { name: 'filter', note: `${unquote(textAt(text, '/filter/json') ?? '')} ${tests.join(' and ')}` };
}

function describeWindow({ tumbling, hopping, sliding, session }: Schemas['ProcessorWindow']): Stage {
  const grace = (tumbling ?? hopping ?? sliding ?? session)?.grace_ms;
  const offset = (tumbling ?? hopping)?.offset_ms;
  const shift = offset ? `offset ${offset < 0 ? '-' : ''}${formatDuration(Math.abs(offset))}, ` : '';
  const note = shift + (grace ? `grace ${formatDuration(grace)}` : 'no grace');
  if (tumbling) return { name: `tumbling ${formatDuration(tumbling.size_ms)}`, note };
  if (hopping)
    return {
      name: `hopping ${formatDuration(hopping.size_ms)}`,
      note: `every ${formatDuration(hopping.advance_ms)}, ${note}`,
    };
  if (sliding) return { name: `sliding ${formatDuration(sliding.difference_ms)}`, note };
  return { name: 'session', note: `gap ${formatDuration(session?.gap_ms ?? 0)}, ${note}` };
}

function describeAggregate(aggregate: Schemas['ProcessorAggregate']): Pick<Stage, 'name' | 'link'> {
  if (aggregate.module) return describeModule(aggregate.module);
  const kind = (['sum', 'min', 'max', 'avg'] as const).find((kind) => aggregate[kind]);
  return { name: kind ? `${kind} ${aggregate[kind]?.json ?? ''}` : 'count' };
}

function describeModule(reference: string): Stage {
  const [name, version] = reference.split('@');
  return { name: reference, note: 'module', link: href('modules', name, { version }) };
}
