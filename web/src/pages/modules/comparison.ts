// Turns the response of a dry run into one cell for each input: a record, a key of an aggregator, or a member.

import type { Schemas } from '../../api/client';
import { formatCount, plural } from '../../format';
import { groupBy } from '../../collections';
import { compactJson } from '../../records/edit';
import { readFields } from '../../records/json';
import { textOf, valueOf, type Payload, type StoredRecord } from '../../records/payload';
import { INPUT_NOUNS } from './worlds';

type Side = Schemas['DryRunSide'];

export const CELL_KINDS = ['added', 'removed', 'failed', 'changed', 'passed', 'dropped'] as const;
export type CellKind = (typeof CELL_KINDS)[number];

/** What one version does with one input. */
export interface Outcome {
  outputs: { value: Payload; record?: StoredRecord; to?: string }[];
  /** Why the input was rejected, or why the module failed. */
  error?: string;
}

export interface Cell {
  label: string;
  place?: { partition: number; offset: number };
  kind: CellKind;
  differs: boolean;
  tried: Outcome;
  compared?: Outcome;
}

/** Cells that are drawn alike. */
export interface CellGroup {
  kind: CellKind;
  /**
   * The outputs that the cells are written to, such as "alerts and the sink"; empty if that is only the sink.
   */
  outputs: string;
  indexes: number[];
}

/** Returns the cells of a dry run, which must have been parsed with `parseKeepingValues`. */
export function cellsOf(run: Schemas['ModuleDryRun']): Cell[] {
  const tried = outcomesOf(run);
  const compared = run.compared && outcomesOf(run.compared);
  const different = new Set(run.differences.map(({ input }) => input));
  const emitted = new Set(
    run.verdicts?.filter(({ verdict }) => verdict === 'emit').map(({ input }) => input),
  );
  const places = new Map(
    [...run.differences, ...run.failed, ...(run.verdicts ?? [])].map((entry) => [entry.input, entry]),
  );
  const inputs =
    run.world === 'aggregator'
      ? [...new Set([...tried.keys(), ...(compared?.keys() ?? [])])]
      : Array.from({ length: run.inputs }, (_, index) => index);

  return inputs.map((input) => {
    const after = tried.get(input) ?? { outputs: [] };
    const before = compared && (compared.get(input) ?? { outputs: [] });
    if (typeof input === 'string') {
      const differs = before !== undefined && JSON.stringify(before) !== JSON.stringify(after);
      return { label: input, kind: kindOf(after, before, differs), differs, tried: after, compared: before };
    }
    const { partition, offset } = places.get(input) ?? {};
    const place = partition === undefined || offset === undefined ? undefined : { partition, offset };
    const label = place
      ? `Partition ${place.partition}, offset ${formatCount(place.offset)}`
      : `${run.world === 'assignor' ? 'Member' : 'Record'} ${formatCount(input + 1)}`;
    const differs = different.has(input);
    return {
      label,
      place,
      kind: kindOf(after, before, before ? differs : emitted.has(input)),
      differs,
      tried: after,
      compared: before,
    };
  });
}

/** The result of a dry run in one sentence. */
export function describeCells(subject: string, run: Schemas['ModuleDryRun'], cells: Cell[]): string {
  const all = plural(cells.length, INPUT_NOUNS[run.world]);
  const different = cells.filter(({ differs }) => differs).length;
  if (different > 0) return `${subject} gives a different result for ${formatCount(different)} of ${all}`;
  if (run.compared) return `${subject} gives the same result for ${all}`;
  const passed = cells.filter(({ tried }) => tried.outputs.length > 0).length;
  return `${subject} ${run.world === 'transform' ? 'passes' : 'has a result for'} ${formatCount(passed)} of ${all}`;
}

/**
 * The indexes of the cells of each kind, in the order of the legend. If one version runs alone, the cells that have
 * results are also split by their named outputs.
 */
export function groupCells(cells: Cell[]): CellGroup[] {
  const byKind = groupBy([...cells.entries()], ([, { kind }]) => kind);
  return CELL_KINDS.flatMap((kind) =>
    [...groupBy(byKind.get(kind) ?? [], ([, cell]) => (cell.compared ? '' : outputsOf(cell.tried)))]
      .sort(([a], [b]) => a.localeCompare(b))
      .map(([outputs, entries]) => ({ kind, outputs, indexes: entries.map(([index]) => index) })),
  );
}

/** The top-level fields of `before` that `after` lacks. */
export function removedFields(before: Payload, after: Payload): string[] {
  const kept = new Set(readFields(textOf(after)).map(({ name }) => name));
  return readFields(textOf(before)).flatMap(({ name }) => (kept.has(name) ? [] : name));
}

/** The top-level fields of `value` that `other` lacks, or has with different JSON. */
export function changedFields(value: Payload, other: Payload | undefined): string[] {
  if (other === undefined) return [];
  const others = new Map(readFields(textOf(other)).map(({ name, text }) => [name, compactJson(text)]));
  return readFields(textOf(value))
    .filter(({ name, text }) => others.get(name) !== compactJson(text))
    .map(({ name }) => name);
}

function outputsOf({ outputs }: Outcome): string {
  if (outputs.every(({ to }) => !to)) return '';
  return [...new Set(outputs.map(({ to }) => to ?? 'the sink'))].sort().join(' and ');
}

function kindOf(after: Outcome, before: Outcome | undefined, changed: boolean): CellKind {
  if (after.error !== undefined) return 'failed';
  if (after.outputs.length === 0) return before && changed ? 'removed' : 'dropped';
  if (before?.outputs.length === 0) return 'added';
  return changed ? 'changed' : 'passed';
}

/** Outcomes by the index of the input, or by the label of an aggregator's key. */
function outcomesOf(side: Side): Map<number | string, Outcome> {
  const outcomes = new Map<number | string, Outcome>();
  for (const [input, outputs] of groupBy(
    side.outputs,
    ({ input, group }) => input ?? `Key ${group?.key_base64 ?? JSON.stringify(group?.key)}`,
  )) {
    outcomes.set(input, {
      outputs: outputs.map((output) => ({
        value: valueOfOutput(output),
        record: output.record,
        to: output.to,
      })),
    });
  }
  for (const { input, reason } of [...(side.verdicts ?? []), ...side.failed]) {
    if (reason !== undefined) outcomes.set(input, { outputs: [], error: reason });
  }
  return outcomes;
}

function valueOfOutput({ record, group, assignment, partition }: Schemas['DryRunOutput']): Payload {
  const stored = record ?? group;
  if (stored) return valueOf(stored);
  return assignment
    ? `partitions: ${assignment.map((owned) => owned.partition).join(', ') || 'none'}`
    : `partition ${String(partition)}`;
}
