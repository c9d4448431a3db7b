// Reads groups, and sums up the checks of their partitions.

import { ifFound, listTransactions } from '../../api/reads';
import { readTopic } from '../../api/topics';
import type { Schemas } from '../../api/client';
import { sum } from '../../collections';
import {
  diagnose,
  isStuck,
  lagsOf,
  positionsOf,
  topicsOf,
  worstOf,
  type Diagnosis,
  type GroupFacts,
} from './ladder';

export interface GroupReport extends GroupFacts {
  partitions: Diagnosis[];
  worst?: Diagnosis;
  lag: number;
  /** The age of the oldest unread record, if it is known. */
  lagMs?: number;
}

export async function reportOn(groups: Schemas['GroupDescription'][]): Promise<GroupReport[]> {
  const names = [...new Set(groups.flatMap(topicsOf))];
  const topics = (await Promise.all(names.map((name) => ifFound(readTopic(name))))).filter(
    (topic) => topic !== undefined,
  );
  const blocked = topics.some(({ partitions }) =>
    partitions.some((log) => log.last_stable_offset < log.high_watermark),
  );
  const transactions = blocked ? await listTransactions() : [];
  return groups.map((group) => {
    const facts = {
      group,
      topics: topics.filter(({ name }) => topicsOf(group).includes(name)),
      transactions,
      time: Date.now(),
    };
    const partitions = positionsOf(facts).map((position) => diagnose(facts, position));
    const lag = sum(partitions, ({ position }) => position.lag);
    const oldest = Math.max(0, ...lagsOf(group).map((offset) => offset.lag_ms ?? 0));
    return {
      ...facts,
      partitions,
      worst: worstOf(partitions),
      lag,
      lagMs: lag > 0 && oldest === 0 ? undefined : oldest,
    };
  });
}

/** The state of a group, as the end of a sentence that starts with its name. */
export function statusOf({ group, worst }: GroupReport) {
  if (worst && isStuck(worst))
    return { kind: 'waiting', text: `is stuck at partition ${worst.position.partition}` } as const;
  if (group.members.length === 0) return { kind: 'idle', text: 'has no members' } as const;
  return group.state === 'stable'
    ? ({ kind: 'running', text: 'is running' } as const)
    : ({ kind: 'waiting', text: 'is rebalancing' } as const);
}
