import { expect, test } from 'vitest';
import { ownerOf } from '../../src/pages/transactions/owner';
import type { Schemas } from '../../src/api/client';
import {
  diagnose,
  lacksStart,
  positionsOf,
  topicsOf,
  worstOf,
  type GroupFacts,
} from '../../src/pages/groups/ladder';

const NOW = 1_000_000;
const PLACE = { topic: 'orders', partition: 0 };

interface Changes {
  log?: Partial<Schemas['Partition']>;
  member?: Partial<Schemas['GroupMember']>;
  commit?: Partial<Schemas['GroupLag']>;
  group?: Partial<Schemas['GroupDescription']>;
  transactionAgeMs?: number;
}

/** A healthy group with one member that is at offset 10 of 20, after the changes. */
function factsWith({ log, member, commit, group, transactionAgeMs = 0 }: Changes): GroupFacts {
  const members = [
    { member_id: 'a', topics: ['orders'], assignment: [PLACE], revoked: [], last_fetch_ago_ms: 5, ...member },
  ];
  const offsets = [{ ...PLACE, committed: 10, committed_at: NOW, lag_ms: 60_000, ...commit }];
  return {
    time: NOW,
    group: { state: 'stable', generation: 1, members, offsets, ...group },
    topics: [
      {
        name: 'orders',
        partitions: [
          { partition: 0, log_start_offset: 0, last_stable_offset: 20, high_watermark: 20, ...log },
        ],
      },
    ],
    transactions: [{ transactional_id: 'import', partitions: [PLACE], started_at: NOW - transactionAgeMs }],
  } as GroupFacts;
}

function diagnoseAll(changes: Changes) {
  const facts = factsWith(changes);
  return positionsOf(facts).map((position) => diagnose(facts, position));
}

const SILENT = { last_fetch_ago_ms: 60_000 };

test.each<[string, Changes, string | undefined]>([
  ['a healthy member', {}, undefined],
  ['a silent member at the end', { commit: { committed: 20 }, member: SILENT }, 'records closed'],
  ['unread records that were deleted', { log: { log_start_offset: 20 } }, 'records closed'],
  ['an unavailable partition', { log: { unavailable: 'no files' } }, 'records stuck'],
  ['a young transaction', { log: { last_stable_offset: 10 } }, 'transaction closed'],
  [
    'an old transaction and a silent member',
    { log: { last_stable_offset: 10 }, transactionAgeMs: 60_000, member: SILENT },
    'transaction stuck',
  ],
  [
    'a transaction after readable records',
    { log: { last_stable_offset: 11 }, transactionAgeMs: 60_000 },
    undefined,
  ],
  ['no members', { group: { state: 'empty', members: [] } }, 'stable closed'],
  [
    'a partition that moves',
    { group: { state: 'reconciling' }, member: { assignment: [], revoked: [PLACE] } },
    'stable closed',
  ],
  ['a rebalance of other partitions', { group: { state: 'reconciling' } }, undefined],
  ['a partition without owner', { member: { assignment: [] } }, 'owner closed'],
  ['a silent member', { member: SILENT, commit: { committed_at: 0 } }, 'fetch stuck'],
  ['a new record after a quiet time', { member: SILENT, commit: { committed_at: 0, lag_ms: 20 } }, undefined],
  [
    'an old commit and unknown fetches',
    { member: { last_fetch_ago_ms: null }, commit: { committed_at: 0 } },
    'commit stuck',
  ],
  ['no commit yet', { group: { offsets: [] } }, 'commit closed'],
])('the first failing check for %s', (_, changes, expected) => {
  expect(diagnoseAll(changes).map(({ cause }) => cause && `${cause.id} ${cause.result}`)).toEqual([expected]);
});

test('a stuck partition is worse than one with more lag', () => {
  const busy = diagnoseAll({ commit: { committed: 0 } });
  const stuck = diagnoseAll({ member: SILENT });
  expect(worstOf([...busy, ...stuck])).toBe(stuck[0]);
  expect(worstOf([...diagnoseAll({}), ...busy])).toBe(busy[0]);
});

test('the transaction of a processor or a mirror has the name of its owner', () => {
  const ids = [`__processor.by.day.1.${'f'.repeat(32)}.0`, '__mirror.shop', 'import.0'];
  expect(ids.map((id) => ownerOf(id).name)).toEqual(['by.day.1', 'shop', 'import.0']);
});

test.each([
  [15, 5, false],
  [null, 20, true],
])('without a commit, the start %s gives the lag %i', (start, lag, isUpperBound) => {
  const uncommitted = [{ ...PLACE, start, high_watermark: 20, lag, lag_ms: 0 }];
  const facts = factsWith({ group: { members: [], offsets: [], uncommitted } });
  expect(topicsOf(facts.group)).toEqual(['orders']);
  expect(positionsOf(facts).map((position) => [position.lag, lacksStart(position)])).toEqual([
    [lag, isUpperBound],
  ]);
});
