// The group on which an assignor is tried, and the partitions that move between its members.

import type { Schemas } from '../../../api/client';
import { sum } from '../../../collections';

export type Member = Required<Pick<Schemas['DryRunMember'], 'member_id' | 'owned'>> & {
  instance_id?: string;
  topics: string[];
};

export interface Group {
  members: Member[];
  topics: Required<Schemas['DryRunTopic']>[];
}

export interface Share {
  name: string;
  /** The member's partitions. `from` is the previous owner of a partition, if that is another member. */
  partitions: { topic: string; partition: number; lag?: number; from?: string }[];
  lag: number;
}

export interface Assignment {
  shares: Share[];
  moved: number;
  /** The group that has this assignment. */
  after: Group;
}

/** The group name that stands for invented members in the URL. */
export const NEW_GROUP = '(new)';
const NEW_MEMBER = 'new-member';

export function nameOf({ instance_id, member_id }: Member): string {
  return instance_id ?? member_id;
}

/**
 * Builds the group for a dry run: with its real members, or with `count` invented ones if it has none. The
 * lag of a new group is all records of its topics.
 */
export function groupOf(
  topics: Schemas['Topic'][],
  count: number,
  real?: Schemas['GroupDescription'],
): Group {
  const invented = Array.from({ length: count }, (_, index) => ({
    member_id: `member-${index + 1}`,
    instance_id: `member-${index + 1}`,
    topics: topics.map(({ name }) => name),
    owned: [],
  }));
  const members = real?.members.map((member) => ({
    member_id: member.member_id,
    instance_id: member.instance_id ?? undefined,
    topics: member.topics.filter((topic) => topics.some(({ name }) => name === topic)),
    owned: member.assignment,
  }));
  return {
    members: members?.length ? members : invented,
    topics: topics.map(({ name, partitions }) => {
      const offsets = real?.offsets.filter(({ topic }) => topic === name);
      const committed = new Map(offsets?.map(({ partition, lag }) => [partition, lag]));
      const lags = partitions.map(
        (log) => committed.get(log.partition) ?? log.last_stable_offset - log.log_start_offset,
      );
      // As in real use, a script gets no lag where a group has never committed. A request can say that only of the last ones.
      const known = real
        ? partitions.findLastIndex(({ partition }) => committed.has(partition)) + 1
        : lags.length;
      return { topic: name, partitions: partitions.length, lags: lags.slice(0, known) };
    }),
  };
}

export function withNewMember({ members, topics }: Group): Group {
  const member = { member_id: NEW_MEMBER, topics: topics.map(({ topic }) => topic), owned: [] };
  return { members: [...members, member], topics };
}

/** Removes a member from the group, along with any topic that only this member reads. */
export function withoutMember(group: Group, leaving: Member): Group {
  const members = group.members.filter((member) => member !== leaving);
  const topics = group.topics.filter(({ topic }) => members.some(({ topics }) => topics.includes(topic)));
  return { members, topics };
}

/**
 * Builds an assignment from `outputs`, the results for the members of `group`. Moves are counted against
 * `before`.
 */
export function assignmentOf(outputs: Schemas['DryRunOutput'][], group: Group, before: Group): Assignment {
  const owners = new Map(
    before.members.flatMap((member) =>
      member.owned.map(({ topic, partition }) => [`${partition} ${topic}`, nameOf(member)]),
    ),
  );
  const lags = new Map(group.topics.map(({ topic, lags }) => [topic, lags]));
  const members = group.members.map((member, index) => ({
    ...member,
    owned: outputs[index]?.assignment ?? [],
  }));
  const shares = members.map((member) => {
    const name = nameOf(member);
    const partitions = member.owned.map(({ topic, partition }) => {
      const owner = owners.get(`${partition} ${topic}`);
      return {
        topic,
        partition,
        lag: lags.get(topic)?.[partition],
        from: owner === name ? undefined : owner,
      };
    });
    return { name, partitions, lag: sum(partitions, ({ lag }) => lag ?? 0) };
  });
  const moved = sum(shares, ({ partitions }) => partitions.filter(({ from }) => from !== undefined).length);
  return { shares, moved, after: { ...group, members } };
}
