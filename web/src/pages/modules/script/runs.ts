// The dry runs of a script that is not stored, and what the editor reads from its text and its errors.

import { ApiError, type Schemas } from '../../../api/client';
import { ifFound, readGroup } from '../../../api/reads';
import { readTopic } from '../../../api/topics';
import { sum } from '../../../collections';
import { formatCount, plural } from '../../../format';
import { setAt } from '../../../records/edit';
import { session } from '../../../state/session.svelte';
import { dryRunProcessor } from '../../processors/requests';
import { fromRunningRow, fromSink, rowsOf, type KeyRow } from '../../processors/windows/rows';
import { cellsOf, describeCells, type Cell } from '../comparison';
import { dryRun, postDryRun, type DryRunInputs } from '../inputs';
import {
  assignmentOf,
  groupOf,
  nameOf,
  withNewMember,
  withoutMember,
  type Assignment,
  type Group,
} from './assignments';
import { asTried, newDocument, sendDocument, windowIn, type Grouping } from './documents';
import { countKeys, placementOf, type Placement } from './placement';

export interface ScriptInputs extends DryRunInputs {
  script: string;
  grouping: Grouping;
  /** The definition of a processor that uses the module. It replaces the topic and the grouping. */
  document?: string;
  /** The consumer group on which an assignor runs; empty for invented members. */
  group: string;
  /** The member that leaves; the last one if there is no such member. */
  leaving: string;
  /** For a stateful script: the time to which stream time moves after the last record. */
  clock?: number;
  /** The outputs that the script has named in its dry run. */
  outputs?: string[];
}

/** A record or a timer that has failed. */
export type Failure = Pick<Schemas['DryRunFailure'], 'reason' | 'timer' | 'stopped_by'> &
  Partial<Pick<Schemas['DryRunFailure'], 'topic' | 'partition' | 'offset'>>;

export type Picture =
  | { world: 'transform'; report: Schemas['ModuleDryRun']; cells: Cell[]; topic: string }
  | { world: 'partitioner'; placement: Placement }
  | {
      world: 'assignor';
      now: Assignment;
      joined?: Assignment;
      left?: Assignment;
      leaving: string;
      isReal: boolean;
    }
  | {
      world: 'aggregator';
      run: Schemas['ProcessorDryRun'];
      rows: KeyRow<Schemas['DryRunLateRecord']>[];
      window?: Schemas['ProcessorWindow'];
    }
  /**
   * The two runs of a stateful script. `atEnd` stops at the last record. `later` stops at the clock, or at
   * the last timer if no clock is set.
   */
  | {
      world: 'stateful';
      atEnd: Schemas['ProcessorDryRun'];
      later?: Schemas['ProcessorDryRun'];
      clock?: number;
    };

export interface ScriptRun {
  title: string;
  /** What the editor draws for the run. Absent if the script does not start, or has no input. */
  picture?: Picture;
  /** The error of the script, or of the first record that fails. */
  error?: string;
  failures?: Failure[];
  logs?: Pick<Schemas['DryRunLogLine'], 'level' | 'message'>[];
  /** The outputs that the script has named. */
  outputs?: string[];
}

const WORLD = /(?<![.\w])(partitioner|assignor|aggregator|stateful)\s*(?:\(|as\b)/;
const WARNINGS_MAX = 3;
const NO_RECORDS = { title: 'The script has no records' };

/** Guesses the world of a script from its call of the SDK. The broker rejects a wrong guess. */
export function guessWorld(text: string): Schemas['WorldWord'] {
  const code = text.replace(/\/\/.*|\/\*[^]*?\*\//g, '');
  return (WORLD.exec(code)?.[1] as Schemas['WorldWord'] | undefined) ?? 'transform';
}

/** The first distinct lines that the script or its SDK has logged as warnings. The log shows all of them. */
export function warningsOf({ logs, picture }: ScriptRun): string[] {
  const lines = picture?.world === 'transform' ? picture.report.logs : (logs ?? []);
  const warnings = lines.filter(({ level }) => level === 'warn').map(({ message }) => message);
  return [...new Set(warnings)].slice(0, WARNINGS_MAX);
}

/** The line that an error names. */
export function lineOf(error: string | undefined): number | undefined {
  const line = /.*\(script\.js:(\d+)\)/s.exec(error ?? '')?.[1];
  return line === undefined ? undefined : Number(line);
}

/**
 * Makes the broker compile its interpreter, with a dry run that needs no topic and no working script. It
 * never fails: the author's own runs report each problem.
 */
export async function prepareInterpreter(name: string, upload: 'create' | 'alter'): Promise<void> {
  // The broker would reject the request, and report the denial to the operator.
  if (!session.may('read', 'module', name) || !session.may(upload, 'module', name)) return;
  const script = 'filter({ keep: () => true })';
  await postDryRun(name, { world: 'transform', script, records: [{ value: 0 }] }, '{}').catch(
    () => undefined,
  );
}

/**
 * Dry-runs a script. A mistake in the script or its config is returned as a result. Other errors are thrown.
 */
export async function runScript(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  try {
    const run = {
      transform: runTransform,
      partitioner: runPartitioner,
      assignor: runAssignor,
      aggregator: runAggregator,
      stateful: runStateful,
    }[inputs.world];
    return await run(name, inputs);
  } catch (error) {
    if (!(error instanceof ApiError) || error.problem?.status !== 422) throw error;
    const isOfDocument = error.problem.code === 'invalid-field';
    return {
      title: 'The script does not start',
      error: error.at('/script') ?? (isOfDocument ? error.at('') : undefined) ?? error.message,
    };
  }
}

async function runTransform(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  const report = await dryRun(name, inputs);
  if (report.inputs === 0) return NO_RECORDS;
  const cells = cellsOf(report);
  const { title, error } = judge(describeCells('The script', report, cells), report.failed, report.inputs);
  const outputs = [...new Set(report.outputs.flatMap(({ to }) => to ?? []))];
  return { title, error, outputs, picture: { world: 'transform', report, cells, topic: inputs.topic } };
}

async function runPartitioner(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  const [topic, report] = await Promise.all([readTopic(inputs.topic), dryRun(name, inputs)]);
  if (report.inputs === 0) return NO_RECORDS;
  const placement = placementOf(report, topic, inputs.from.startsWith('tail:'));
  const { moved, all } = countKeys(placement);
  const used = placement.partitions.filter(({ chosen }) => chosen > 0).length;
  const moves = all > 0 ? `, and moves ${formatCount(moved)} of ${plural(all, 'key')}` : '';
  const title = `The script uses ${formatCount(used)} of ${plural(topic.partition_count, 'partition')}${moves}`;
  const failures = report.failed.map((failure) => ({ ...failure, topic: inputs.topic }));
  return {
    ...judge(title, failures, report.inputs),
    picture: { world: 'partitioner', placement },
    logs: report.logs,
  };
}

/**
 * Assigns the partitions, then reassigns them from that result with one member more and with one fewer. It
 * stops at the first error.
 */
async function runAssignor(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  const { script, config } = inputs;
  const logs: Schemas['ModuleLogLine'][] = [];
  let error: string | undefined;
  async function assign(group: Group, before: Group): Promise<Assignment | undefined> {
    if (error !== undefined || group.members.length === 0) return undefined;
    const report = await postDryRun(name, { world: 'assignor', script, ...group }, config);
    logs.push(...report.logs);
    error = report.fault ?? undefined;
    return error === undefined ? assignmentOf(report.outputs, group, before) : undefined;
  }

  const real = inputs.group ? await ifFound(readGroup(inputs.group)) : undefined;
  const today = groupOf(await readTopicsOf(real, inputs.topic), inputs.members, real);
  const now = await assign(today, today);
  if (!now) return { title: 'The script fails', error, logs };
  const { members, topics } = now.after;
  const leaving = members.find((member) => nameOf(member) === inputs.leaving) ?? members.at(-1);
  const joined = await assign(withNewMember(now.after), now.after);
  const left = leaving && (await assign(withoutMember(now.after, leaving), now.after));
  const partitions = sum(topics, ({ partitions }) => partitions);
  return {
    title:
      error === undefined
        ? `The script assigns ${plural(partitions, 'partition')} to ${plural(members.length, 'member')}`
        : `The script fails when a member ${joined ? 'leaves' : 'joins'}`,
    picture: {
      world: 'assignor',
      now,
      joined,
      left,
      leaving: leaving ? nameOf(leaving) : '',
      isReal: Boolean(real?.members.length),
    },
    error,
    logs,
  };
}

/** The topics of a group's members, or else those of its offsets, or else `topic`. */
async function readTopicsOf(group: Schemas['GroupDescription'] | undefined, topic: string) {
  const lists = [group?.members.flatMap(({ topics }) => topics), group?.offsets.map(({ topic }) => topic)];
  const names = new Set(lists.find((list) => list?.length) ?? [topic]);
  const topics = await Promise.all([...names].map((name) => ifFound(readTopic(name))));
  return topics.filter((topic) => topic !== undefined);
}

async function runAggregator(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  const document = documentOf(name, inputs);
  const run = await runProcessor(name, inputs);
  if (run.records_in === 0) return NO_RECORDS;
  const window = windowIn(document);
  const rows = rowsOf(
    run.rows.flatMap((row) => (window ? fromSink(row) : fromRunningRow(row)) ?? []),
    run.late ?? [],
  );
  const windows = window
    ? `${plural(
        sum(rows, ({ windows }) => windows.length),
        'window',
      )} for `
    : 'the values of ';
  const title = `The script computes ${windows}${plural(rows.length, 'group')}`;
  return {
    ...judge(title, run.failed, run.records_in),
    picture: { world: 'aggregator', run, rows, window },
    logs: run.logs,
  };
}

/**
 * Dry-runs a stateful script. Pending timers fire even if the user has not moved the clock, so that their
 * errors show. A new processor gets each output that the script names, and then runs again.
 */
async function runStateful(name: string, inputs: ScriptInputs): Promise<ScriptRun> {
  const { clock } = inputs;
  const atEnd = await runProcessor(name, inputs);
  if (atEnd.records_in === 0) return NO_RECORDS;
  const until = clock ?? (atEnd.failed.length === 0 ? timersOf(atEnd).at(-1) : undefined);
  const wasStopped = atEnd.failed.some(({ stopped_by }) => stopped_by !== undefined);
  const later = until === undefined || wasStopped ? undefined : await runProcessor(name, inputs, until);
  const { outputs = [] } = inputs;
  const missing = (later ?? atEnd).missing_outputs?.filter((output) => !outputs.includes(output)) ?? [];
  if (missing.length > 0 && !inputs.document)
    return runStateful(name, { ...inputs, outputs: [...outputs, ...missing] });
  const shown = (clock === undefined ? undefined : later) ?? atEnd;
  const keys = shown.state ? `, and keeps ${plural(shown.state.length, 'key')}` : '';
  const title = `The script writes ${plural(shown.rows.length, 'record')}${keys}`;
  return {
    ...judge(title, (later ?? atEnd).failed, atEnd.records_in),
    picture: { world: 'stateful', atEnd, later, clock },
    logs: shown.logs,
    outputs,
  };
}

/** The times of the pending timers, in order. */
export function timersOf({ state = [] }: Schemas['ProcessorDryRun']): number[] {
  return state.flatMap(({ timer }) => timer ?? []).sort((a, b) => a - b);
}

function documentOf(name: string, inputs: ScriptInputs): string {
  return inputs.document ? asTried(inputs.document, name, inputs) : newDocument(name, inputs);
}

function runProcessor(name: string, inputs: ScriptInputs, until?: number) {
  const document = setAt(documentOf(name, inputs), '/script', JSON.stringify(inputs.script));
  const options = { compare: false, from: inputs.from, until };
  return sendDocument(document, (text) => dryRunProcessor('script', text, options));
}

/** Summarizes the failures of a run. `title` is used if there are none. */
function judge(title: string, all: Failure[], records: number): ScriptRun {
  const [first] = all;
  if (!first) return { title };
  const stop = all.findIndex(({ stopped_by }) => stopped_by !== undefined);
  const error = all[stop]?.stopped_by;
  if (error !== undefined) {
    // The broker may have repeated the call that it has stopped. Then that record counts as not called too.
    const stopped = all.slice(0, stop).find(({ reason }) => reason === error) ?? all[stop] ?? first;
    return { title: 'The script was stopped', error, failures: [{ ...stopped, reason: error }] };
  }
  const timers = all.filter(({ timer }) => typeof timer === 'number').length;
  const what =
    timers === all.length
      ? `in ${plural(timers, 'timer')}`
      : `on ${formatCount(Math.min(records, all.length - timers))} of ${plural(records, 'record')}`;
  return { title: `The script fails ${what}`, error: first.reason, failures: all };
}
