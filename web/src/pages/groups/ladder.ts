// Why a member of a group receives no records: a list of checks, of which the first failing one is the answer.

import type { Schemas } from '../../api/client';
import { formatCount, formatDuration, plural } from '../../format';
import { ownerOf } from '../transactions/owner';

type Group = Schemas['GroupDescription'];
type Member = Schemas['GroupMember'];

/** The longest pause between fetches, and the longest open transaction, that still count as normal. */
const PAUSE_MS_MAX = 10_000;
/** The longest pause between commits that counts as normal. Many clients commit only every few seconds. */
const COMMIT_PAUSE_MS_MAX = 30_000;

/** The responses that the checks need, and when they were read. Transactions are ordered by age, oldest first. */
export interface GroupFacts {
  group: Group;
  topics: Pick<Schemas['Topic'], 'name' | 'partitions'>[];
  transactions: Schemas['OpenTransaction'][];
  time: number;
}

/** Where a group is in one partition. */
export interface Position {
  id: string;
  topic: string;
  partition: number;
  log: Schemas['Partition'];
  commit?: Schemas['GroupLag'];
  /** The lag that the broker reports if there is no commit. */
  uncommitted?: Schemas['UncommittedLag'];
  owner?: Member;
  /** The offset at which a new owner would continue. */
  next: number;
  lag: number;
}

export interface Check {
  id: 'records' | 'transaction' | 'stable' | 'owner' | 'fetch' | 'commit';
  /**
   * The result of the check. `closed` is a normal reason for receiving no records, and `stuck` needs
   * attention.
   */
  result: 'open' | 'closed' | 'stuck';
  title: string;
  detail: string;
}

export interface Diagnosis {
  position: Position;
  member?: Member;
  checks: Check[];
  /** The first check that fails. */
  cause?: Check;
}

export function memberName(member: Member): string {
  return (
    member.instance_id ?? (member.member_id.length > 16 ? `…${member.member_id.slice(-8)}` : member.member_id)
  );
}

/** The lags that the broker reports, with and without a commit. */
export function lagsOf(group: Group): (Schemas['GroupLag'] | Schemas['UncommittedLag'])[] {
  return [...group.offsets, ...(group.uncommitted ?? [])];
}

/** Whether the lag is only an upper bound, because the consumer chooses where it starts. */
export function lacksStart({ uncommitted, lag }: Position): boolean {
  return uncommitted?.start === null && lag > 0;
}

export function topicsOf(group: Group): string[] {
  return [
    ...new Set([
      ...lagsOf(group).map(({ topic }) => topic),
      ...group.members.flatMap(({ topics }) => topics),
    ]),
  ];
}

/** The positions of a group in all partitions that it reads, including those without a commit. */
export function positionsOf({ group, topics }: GroupFacts): Position[] {
  const commits = new Map(group.offsets.map((commit) => [idOf(commit), commit]));
  const starts = new Map(group.uncommitted?.map((lag) => [idOf(lag), lag]));
  const owners = new Map(
    group.members.flatMap((member) =>
      [...member.assignment, ...member.revoked].map((owned) => [idOf(owned), member] as const),
    ),
  );
  return topics.flatMap(({ name: topic, partitions }) =>
    partitions.map((log) => {
      const { partition } = log;
      const id = idOf({ topic, partition });
      const commit = commits.get(id);
      const uncommitted = starts.get(id);
      const next = Math.max(commit?.committed ?? uncommitted?.start ?? 0, log.log_start_offset);
      return {
        id,
        topic,
        partition,
        log,
        commit,
        uncommitted,
        owner: owners.get(id),
        next,
        lag: Math.max(0, log.last_stable_offset - next),
      };
    }),
  );
}

/** Runs the checks for a member in a partition; by default for the owner. */
export function diagnose(facts: GroupFacts, position: Position, member = position.owner): Diagnosis {
  const checks = [
    checkRecords(position),
    checkTransactions(facts, position),
    checkStable(facts.group, position, member),
    checkOwner(facts.group, position, member),
  ];
  if (member) checks.push(checkFetch(position, member), checkCommit(position, member, facts.time));
  return { position, member, checks, cause: checks.find(({ result }) => result !== 'open') };
}

/** The partition that needs attention most: a stuck one, else the one with the most unread records. */
export function worstOf(diagnoses: Diagnosis[]): Diagnosis | undefined {
  return diagnoses.toSorted(
    (a, b) => Number(isStuck(b)) - Number(isStuck(a)) || unread(b.position) - unread(a.position),
  )[0];
}

export function isStuck(diagnosis: Diagnosis | undefined): boolean {
  return diagnosis?.cause?.result === 'stuck';
}

function checkRecords(position: Position): Check {
  const { log, next } = position;
  if (log.unavailable)
    return { id: 'records', result: 'stuck', title: 'The partition cannot be read', detail: log.unavailable };
  const place = lacksStart(position)
    ? `The consumer chooses where it starts. The first record is at offset ${formatCount(next)}`
    : `The group is at offset ${formatCount(next)}`;
  return unread(position) > 0
    ? {
        id: 'records',
        result: 'open',
        title: 'There are records to read',
        detail: `${place}, and the end is at ${formatCount(log.high_watermark)}.`,
      }
    : {
        id: 'records',
        result: 'closed',
        title: 'There are no new records',
        detail: `The group is at the end of the partition, at offset ${formatCount(next)}.`,
      };
}

function checkTransactions({ transactions, time }: GroupFacts, position: Position): Check {
  const stable = formatCount(position.log.last_stable_offset);
  if (position.lag > 0 || unread(position) === 0) {
    return {
      id: 'transaction',
      result: 'open',
      title: 'No open transaction blocks them',
      detail: `All records before offset ${stable} can be read.`,
    };
  }
  const oldest = transactions.find(({ partitions }) =>
    partitions.some((written) => idOf(written) === position.id),
  );
  const age = oldest ? Math.max(0, time - oldest.started_at) : 0;
  const subject = oldest
    ? `${ownerOf(oldest.transactional_id).name} began it ${formatDuration(age)} ago. `
    : '';
  return {
    id: 'transaction',
    result: age > PAUSE_MS_MAX ? 'stuck' : 'closed',
    title: 'An open transaction blocks the records',
    detail: `${subject}Readers wait at offset ${stable} until it ends.`,
  };
}

function checkStable(group: Group, position: Position, member?: Member): Check {
  const size = `It has ${plural(group.members.length, 'member')}.`;
  if (group.members.length === 0)
    return {
      id: 'stable',
      result: 'closed',
      title: 'The group has no members',
      detail: 'The records wait until a consumer joins.',
    };
  if (group.state === 'stable')
    return { id: 'stable', result: 'open', title: 'The group is stable', detail: size };
  if (member?.assignment.some((kept) => idOf(kept) === position.id)) {
    return {
      id: 'stable',
      result: 'open',
      title: 'The rebalance does not move this partition',
      detail: size,
    };
  }
  const awaited = group.members.filter(({ revoked }) => revoked.length > 0).map(memberName);
  return {
    id: 'stable',
    result: 'closed',
    title: 'The group is rebalancing',
    detail: awaited.length > 0 ? `It waits for ${awaited.join(', ')} to give up partitions.` : size,
  };
}

function checkOwner(group: Group, { owner, topic }: Position, member?: Member): Check {
  if (!owner || !member) {
    const subscribed = group.members.some(({ topics }) => topics.includes(topic));
    return {
      id: 'owner',
      result: 'closed',
      title: 'No member owns the partition',
      detail: subscribed ? 'A member gets it with its next request.' : `No member subscribes to ${topic}.`,
    };
  }
  if (owner === member)
    return {
      id: 'owner',
      result: 'open',
      title: `${memberName(member)} owns the partition`,
      detail: `It owns ${plural(member.assignment.length, 'partition')} in all.`,
    };
  const assigned = group.members.flatMap(({ assignment }) => assignment).length;
  const remedy =
    member.assignment.length === 0 && group.members.length > assigned
      ? ' Each partition has one owner: add partitions to give work to more members.'
      : '';
  return {
    id: 'owner',
    result: 'closed',
    title: `${memberName(member)} does not own the partition`,
    detail: `${memberName(owner)} owns it.${remedy}`,
  };
}

function checkFetch(position: Position, member: Member): Check {
  const pause = member.last_fetch_ago_ms ?? undefined;
  const name = memberName(member);
  if (pause === undefined)
    return {
      id: 'fetch',
      result: 'open',
      title: `${name} is alive`,
      detail: 'The broker does not know the time of its last fetch.',
    };
  const last = `Its last fetch was ${formatDuration(pause)} ago.`;
  return Math.min(pause, waitedMs(position)) > PAUSE_MS_MAX
    ? {
        id: 'fetch',
        result: 'stuck',
        title: `${name} does not fetch`,
        detail: `${last} It is probably still processing a record, or it hangs.`,
      }
    : { id: 'fetch', result: 'open', title: `${name} fetches`, detail: last };
}

function checkCommit(position: Position, member: Member, time: number): Check {
  const name = memberName(member);
  const effect = 'It receives records, but the lag stays until it commits them.';
  if (!position.commit)
    return { id: 'commit', result: 'closed', title: `${name} has not committed yet`, detail: effect };
  const pause = Math.max(0, time - position.commit.committed_at);
  const last = `The last commit was ${formatDuration(pause)} ago.`;
  return Math.min(pause, waitedMs(position)) > COMMIT_PAUSE_MS_MAX
    ? { id: 'commit', result: 'stuck', title: `${name} does not commit`, detail: `${last} ${effect}` }
    : { id: 'commit', result: 'open', title: `${name} commits`, detail: last };
}

/**
 * How long the next record has waited. A long pause is not a problem if that record has only just arrived.
 */
function waitedMs({ commit, uncommitted }: Position): number {
  return (commit ?? uncommitted)?.lag_ms ?? Infinity;
}

function unread({ log, next }: Position): number {
  return Math.max(0, log.high_watermark - next);
}

function idOf({ topic, partition }: Schemas['GroupPartition']): string {
  return `${topic}:${partition}`;
}
