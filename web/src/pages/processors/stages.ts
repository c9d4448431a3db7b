// A processor in words and counts: the stages that a record passes, and its state.

import type { Schemas } from '../../api/client';
import { sum } from '../../collections';
import { formatBytes, formatDuration, formatSpan, plural } from '../../format';
import { href, moduleHref } from '../../links';
import { readFields, textAt, unquote } from '../../records/json';
import type { Processor } from './requests';

type Document = Schemas['ProcessorDocument'];
type Join = Schemas['ProcessorJoin'];
type Task = Schemas['ProcessorTask'];

/** A processor, or the plan of one, which has no tasks. */
export type Pipeline = Pick<Processor, 'name' | 'document' | 'text' | 'tasks'> & {
  query?: { stages: string[]; materialized?: boolean };
};

/** A topic that a processor reads or writes. A stateful module knows it by `name`. */
export interface End {
  topic: string;
  name?: string;
}

export interface Stage {
  name: string;
  note: string;
  link?: string;
  /** Whether the stage is a source or the sink. */
  isTopic?: boolean;
  /** Further sources or outputs, which are drawn beside this stage. */
  others?: Stage[];
  /** How many records the stage has passed on. */
  count?: number;
  /** The records that leave the stream at this stage. */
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

/** The name of the query stage that writes this topic for the next stage; `undefined` for other topics. */
export function stageThatWrites(topic: string): string | undefined {
  return /^__processor\.(.+)\.rows$/.exec(topic)?.[1];
}

/** The tasks that read the sources. A processor that repartitions its records has more tasks, which read an internal topic. */
export function sourceTasks({ tasks }: { tasks: Task[] }) {
  return tasks.filter((task) => !readsGroups(task));
}

/** The tasks that have the windows and write to the sink. */
export function sinkTasks({ tasks }: Pipeline) {
  return tasks.some(readsGroups) ? tasks.filter(readsGroups) : tasks;
}

/** The sink, and then the named outputs. */
export function outputsOf({ sink, steps, stateful }: Document): End[] {
  const modules = [...(steps ?? []).map((step) => step.transform), stateful];
  const named = modules.flatMap((module) => Object.entries(module?.outputs ?? {}));
  return [{ topic: sink.topic }, ...named.map(([name, { topic }]) => ({ name, topic }))];
}

/** The distinct topics that hold the rules of the modules. */
export function rulesTopicsOf({ steps, inputs, join, after, stateful }: Document): string[] {
  const sides = join ? [join.left, join.right] : [];
  const parts = [
    ...(inputs ?? []),
    ...sides.flatMap((side) => [...(side.inputs ?? []), side]),
    { steps },
    after,
  ];
  const modules = [...parts.flatMap((part) => part?.steps ?? []).map((step) => step.transform), stateful];
  return [...new Set(modules.flatMap((module) => module?.rules_topic ?? []))];
}

/**
 * The stages from the sources to the sink. If there is a join, they begin at the join, and `sidesOf` returns
 * what comes before.
 */
export function stagesOf(processor: Pipeline): Stage[] {
  const { name, document, tasks } = processor;
  if (processor.query?.materialized) return stagesOfView(processor);
  const { join, window, aggregate, table, stateful, rank, over, after } = document;
  const errors = href('processors', name, { tab: 'errors' });
  // The broker counts these for the whole processor, not for each step.
  const spills = [
    { count: sum(tasks, (task) => task.errors), text: 'failed', link: errors, failed: true },
    { count: sum(tasks, (task) => task.skipped), text: 'skipped', link: errors },
    { count: sum(tasks, (task) => task.failed_expressions), text: 'gave NULL', link: errors },
  ];
  const late = {
    count: sum(tasks, (task) => task.dropped_late),
    text: window?.hopping ? 'times late' : 'late',
    link: document.late ? href('topics', document.late.topic) : errors,
  };
  const readers = join ? sinkTasks(processor) : sourceTasks(processor);
  const stages: Stage[] = [
    join
      ? { ...describeJoin(join), spills: [...spills, late] }
      : { ...describeSources(document, readers), spills },
    ...describeUnion(document.inputs),
    ...describeSteps(document.steps, textAt(processor.text, '/steps'), readers),
  ];
  const count = countIn(sinkTasks(processor), (task) => task.records_out);
  if (window) stages.push({ ...describeWindow(window), spills: [late] });
  if (aggregate) stages.push({ ...describeAggregate(aggregate), note: describeGroups(document), count });
  if (stateful) {
    const spills = [{ count: sum(tasks, (task) => task.unsorted), text: 'unsorted', link: errors }];
    stages.push({ ...describeModule(stateful.module), note: describeStateful(document), spills, count });
  }
  if (table)
    stages.push({ name: 'table', note: table.old_rows ? 'old and new rows' : 'last row of each key', count });
  if (rank) stages.push({ name: `top ${rank.limit}`, note: rank.call, count });
  if (over) stages.push({ name: 'over', note: over.calls, spills: [late], count });
  const last = describeSteps(after?.steps, textAt(processor.text, '/after/steps'), []);
  return [...stages, ...last, describeSink(processor)];
}

/** The sources of a join, each with its steps. */
export function sidesOf(processor: Pipeline): Record<'left' | 'right', Stage[]> | undefined {
  const { join } = processor.document;
  return (
    join && { left: describeSide(processor, join, 'left'), right: describeSide(processor, join, 'right') }
  );
}

/**
 * The next stage in the list of the processor's query. If the stages form a tree, a later stage may be the
 * one that reads this stage's rows.
 */
export function nextStage({ name, query }: Pick<Pipeline, 'name' | 'query'>): string | undefined {
  return query?.stages[query.stages.indexOf(name) + 1];
}

/** What a processor computes, in a few words. */
export function summaryOf({ document, query }: Pick<Pipeline, 'document' | 'query'>): string {
  if (query?.materialized) return 'materialized view';
  const { aggregate, window, join, table, stateful, rank, over, inputs, steps = [] } = document;
  if (rank) return `top ${rank.limit}`;
  if (over) return 'over earlier rows';
  if (stateful) return `${stateful.module}, stateful`;
  if (aggregate)
    return `${describeAggregate(aggregate).name}, ${window ? describeWindow(window).name : 'no window'}`;
  const names = [
    join && describeJoin(join).name,
    ...describeUnion(inputs).map(({ name }) => name),
    ...steps.map((step) => describeStep(step, '').name),
    table && 'table',
  ];
  return names.filter(Boolean).join(', ') || 'copy';
}

export function statusOf({
  state,
  tasks,
  warning,
  rebuild,
}: Pick<Processor, 'state' | 'tasks' | 'warning' | 'rebuild'>) {
  if (rebuild && rebuild.phase !== 'failed')
    return { kind: 'waiting', text: `rebuilding, ${rebuild.percent} %` } as const;
  if (state === 'failed') return { kind: 'failed', text: 'failed' } as const;
  if (state === 'paused') return { kind: 'idle', text: 'paused' } as const;
  if (tasks.some(({ waiting }) => waiting)) return { kind: 'waiting', text: 'waiting' } as const;
  return { kind: warning ? 'waiting' : 'running', text: 'running' } as const;
}

/**
 * The messages of all warnings. A dry run has only one string, in which each cause begins with its count. Any
 * other semicolon introduces the remedy for the same cause.
 */
export function causesOf({
  warning,
  warning_details,
}: Pick<Processor, 'warning' | 'warning_details'>): string[] {
  const causes = warning_details?.map(({ detail }) => detail) ?? warning?.split(/; (?=\d)/);
  return [...new Set(causes)];
}

/**
 * Describes how far a timer is from the stream time of its task. The broker does not name the task, so the
 * distance can be a range.
 */
export function describeDistance(timer: number, streamTimes: number[]): string {
  if (streamTimes.length === 0) return '';
  const least = timer - Math.max(...streamTimes);
  const most = timer - Math.min(...streamTimes);
  const [from, to] = [least, most].map((ms) => describeOffset(ms, formatSpan));
  if (from !== to) return `between ${from} and ${to} stream time`;
  return `${describeOffset(least, formatDuration)} stream time`;
}

function describeOffset(ms: number, format: (ms: number) => string): string {
  return `${format(Math.abs(ms))} ${ms < 0 ? 'before' : 'after'}`;
}

/** Sums a count over the tasks. Without tasks, the count is unknown. */
function countIn(tasks: Task[], count: (task: Task) => number): number | undefined {
  return tasks.length > 0 ? sum(tasks, count) : undefined;
}

function readsGroups({ topic }: Task): boolean {
  return topic.startsWith('__processor.') && !stageThatWrites(topic);
}

/** The stages of a materialized view, whose definition has no steps and may have no source. */
function stagesOfView(processor: Pipeline): Stage[] {
  const { document, tasks } = processor;
  const sources = document.sources.length > 0 ? [describeSources(document, tasks)] : [];
  const count = countIn(tasks, (task) => task.records_out);
  return [...sources, { name: 'materialized view', note: 'changed rows', count }, describeSink(processor)];
}

/**
 * Describes the sources as a stage. They share one box, unless one of them has a name, a key or a time of its
 * own.
 */
function describeSources(document: Document, readers: Task[]): Stage {
  const { sources } = document;
  const all = describeSource(
    sources.map(({ topic }) => topic),
    readers,
    describeTime(document),
  );
  if (!sources.some(({ name, group_by, timestamp }) => name ?? group_by ?? timestamp)) return all;
  const [first, ...others] = sources.map(
    ({ topic, name, group_by = document.group_by, timestamp = document.timestamp }) => ({
      ...describeSource([topic], [], ''),
      note:
        (name ? `as ${name}` : 'source') +
        (typeof group_by === 'object' ? `, ${describeKey(group_by)}` : '') +
        describeTime({ timestamp }),
    }),
  );
  return { ...all, ...first, count: all.count, others };
}

function describeSource(topics: string[], readers: Task[], details: string): Stage {
  const [first = ''] = topics;
  const stage = stageThatWrites(first);
  return {
    name: topics.map((topic) => stageThatWrites(topic) ?? topic).join(', '),
    note:
      (stage ? 'earlier stage' : readers.length > 0 ? plural(readers.length, 'partition') : 'source') +
      details,
    link: stage ? href('processors', stage) : href('topics', first),
    isTopic: true,
    count: countIn(readers, (task) => task.records_in),
  };
}

function describeSink(processor: Pipeline): Stage {
  const { sink, aggregate, emit } = processor.document;
  const next = nextStage(processor);
  if (next) return { name: 'rows', note: 'to a later stage', link: href('processors', next), isTopic: true };
  if (stageThatWrites(sink.topic)) return { name: 'result', note: 'to the client', isTopic: true };
  const rows = emit === 'final' ? 'one row per window' : 'one row per change';
  return {
    name: sink.topic,
    note: aggregate ? rows : 'sink',
    link: href('topics', sink.topic),
    isTopic: true,
    others: outputsOf(processor.document)
      .slice(1)
      .map(({ name, topic }) => ({
        name: topic,
        note: `output ${name}`,
        link: href('topics', topic),
        isTopic: true,
      })),
  };
}

function describeSide(processor: Pipeline, join: Join, side: 'left' | 'right'): Stage[] {
  const { topic, row, steps, inputs = [] } = join[side];
  const topics = [...new Set([topic, ...inputs.map((input) => input.topic)])];
  const readers = processor.tasks.filter((task) => topics.includes(task.topic));
  // If a topic joins itself, the broker counts only the steps of the left side.
  const isCounted = side === 'left' || topic !== join.left.topic;
  return [
    describeSource(topics, readers, `, ${row?.kind ?? 'stream'}`),
    ...describeUnion(inputs),
    ...describeSteps(steps, textAt(processor.text, `/join/${side}/steps`), isCounted ? readers : []),
  ];
}

/** Describes a union as a stage. The steps of all its inputs share one box. */
function describeUnion(inputs: Document['inputs'] = []): Stage[] {
  const notes = inputs.map(({ steps = [] }) =>
    steps.map((step) => describeStep(step, '').note).join(', then '),
  );
  return inputs.length > 0 ? [{ name: inputs.length > 1 ? 'union' : 'select', note: notes.join('; ') }] : [];
}

function describeJoin({ kind = 'inner', left, right, before_ms, after_ms }: Join): Stage {
  const limits = [...new Set([before_ms, after_ms])].flatMap((ms) =>
    ms === undefined ? [] : formatDuration(ms),
  );
  const within = limits.length > 0 ? `, within ${limits.join(' and ')}` : '';
  return { name: `${kind} join`, note: `${left.on ?? 'key'} = ${right.on ?? 'key'}${within}` };
}

/**
 * Describes each step as a stage. `text` is the JSON of the steps, and `tasks` provide their record counts.
 */
function describeSteps(steps: Document['steps'] = [], text = '', tasks: Task[]): Stage[] {
  return steps.map((step, index) => ({
    ...describeStep(step, textAt(text, `/${index}`) ?? ''),
    count: countIn(tasks, (task) => task.steps_out[index] ?? 0),
  }));
}

function describeStateful(document: Document): string {
  const { clock, grace_ms, ttl_ms, sorted, shared_time, state_bytes_max } = document.stateful ?? {};
  const facts = [
    !document.sources.some((source) => source.group_by) && describeGroups(document),
    clock === 'wall' ? 'wall clock' : 'event time',
    shared_time && 'one time for all tasks',
    sorted && 'sorted',
    grace_ms && `grace ${formatDuration(grace_ms)}`,
    ttl_ms && `expiry ${formatDuration(ttl_ms)}`,
    state_bytes_max && `states up to ${formatBytes(state_bytes_max)}`,
    document.stateful?.rules_topic && `rules in ${document.stateful.rules_topic}`,
  ];
  return facts.filter(Boolean).join(', ');
}

function describeGroups({ sources, group_by, aggregate }: Document): string {
  if (sources.some((source) => source.group_by)) return "by each source's key";
  const groups = typeof group_by === 'object' ? describeKey(group_by) : 'by key';
  return aggregate?.sql?.having ? `${groups}, having ${aggregate.sql.having}` : groups;
}

function describeTime({ timestamp, row }: Pick<Document, 'timestamp' | 'row'>): string {
  if (row?.timestamp) return `, time in ${row.timestamp}`;
  if (typeof timestamp !== 'object') return '';
  return `, time at ${timestamp.json}${timestamp.unit ? ` in ${timestamp.unit}` : ''}`;
}

function describeKey({ json, of }: Schemas['JsonKey']): string {
  const pointers = [json].flat();
  if (pointers.length === 0) return 'all in one group';
  return `by ${pointers.join(', ')}${of === 'key' ? ' of the key' : ''}`;
}

function describeStep(
  { transform, rekey, map, select, call }: Schemas['ProcessorStep'],
  text: string,
): Stage {
  if (transform?.rules_topic)
    return { ...describeModule(transform.module), note: `module, rules in ${transform.rules_topic}` };
  if (transform) return describeModule(transform.module);
  if (call) return { ...describeModule(call.module), note: `module, of ${call.arguments}` };
  if (select?.where && !select.columns) return { name: 'where', note: select.where };
  if (select)
    return {
      name: 'select',
      note: `${select.columns ?? '*'}${select.where ? ` where ${select.where}` : ''}`,
    };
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
  const note = shift + describeGrace(grace);
  if (tumbling) return { name: `tumbling ${formatDuration(tumbling.size_ms)}`, note };
  if (hopping)
    return {
      name: `hopping ${formatDuration(hopping.size_ms)}`,
      note: `every ${formatDuration(hopping.advance_ms)}, ${note}`,
    };
  if (sliding) return { name: `sliding ${formatDuration(sliding.difference_ms)}`, note };
  return { name: 'session', note: `gap ${formatDuration(session?.gap_ms ?? 0)}, ${note}` };
}

function describeGrace(ms?: number | null): string {
  if (typeof ms !== 'number') return 'default grace';
  return ms > 0 ? `grace ${formatDuration(ms)}` : 'no grace';
}

function describeAggregate(aggregate: Schemas['ProcessorAggregate']): Pick<Stage, 'name' | 'link'> {
  if (aggregate.module) return describeModule(aggregate.module);
  if (aggregate.sql) {
    const { calls, module } = aggregate.sql;
    // The planner numbers the calls, and these names say nothing.
    return {
      name: [calls?.replace(/ AS agg_\d+/g, ''), module?.module].filter(Boolean).join(', ') || 'group',
    };
  }
  const kind = (['sum', 'min', 'max', 'avg'] as const).find((kind) => aggregate[kind]);
  return { name: kind ? `${kind} ${aggregate[kind]?.json ?? ''}` : 'count' };
}

function describeModule(reference: string): Stage {
  return { name: reference, note: 'module', link: moduleHref(reference) };
}
