// The state of a mirror and of its tables in words.

import type { Schemas } from '../../api/client';
import type { Mirror } from '../../api/lists';
import { formatCount, formatDuration, plural } from '../../format';

export type Table = Schemas['MirrorTable'];
export type Copy = Schemas['MirrorCopy'];
export type Finding = Schemas['MirrorFinding'];

interface MirrorStatus {
  kind: 'running' | 'idle' | 'waiting' | 'failed';
  /** The short form of the status, for lists. */
  text: string;
  title: string;
  reason: string;
}

export const DEFAULT_PUBLICATION = 'levada';

export const TABLE_STATES = {
  pending: { kind: 'idle', text: 'pending' },
  copying: { kind: 'running', text: 'copying' },
  ready: { kind: 'running', text: 'ready' },
  failed: { kind: 'failed', text: 'failed' },
} as const;

export function statusOf({ name, needs_password, status }: Mirror): MirrorStatus {
  const reason = asSentence(status.reason ?? '');
  if (needs_password)
    return {
      kind: 'failed',
      text: 'needs its password',
      title: `${name} needs its password again`,
      reason: 'A backup has no passwords. Edit the mirror, and paste its URL with the password.',
    };
  switch (status.state) {
    case 'starting':
      return { kind: 'idle', text: 'starting', title: `${name} is starting`, reason };
    case 'copying':
      return { kind: 'running', text: 'copying', title: `${name} is copying its tables`, reason };
    case 'waiting':
      return { kind: 'waiting', text: 'cannot continue', title: `${name} cannot continue`, reason };
    case 'paused':
      return {
        kind: 'waiting',
        text: 'paused',
        title: `${name} is paused`,
        reason: 'Its tables stay at their last commit until you resume it.',
      };
    case 'following': {
      const failed = status.tables.filter(({ state }) => state === 'failed');
      if (!failed[0])
        return { kind: 'running', text: 'following', title: `${name} follows its database`, reason };
      return {
        kind: 'failed',
        text: plural(failed.length, 'failed table'),
        title: `${name} cannot mirror ${failed.length > 1 ? plural(failed.length, 'table') : failed[0].name}`,
        reason: 'The queries of a failed table fail too. All other tables follow the database.',
      };
    }
  }
}

/** The host and name of a mirror's database, such as "db.example.com/shop". */
export function databaseOf({ document }: Mirror): string {
  return /^[^/]*\/\/(?:[^/]*@)?([^?]*)/.exec(document.url)?.[1] ?? document.url;
}

export function formatLag({ status }: Mirror): string {
  return status.lag_ms === null ? '–' : formatDuration(status.lag_ms);
}

/**
 * The number of rows that a copy is expected to have. `undefined` if the estimate, which comes from the
 * database's statistics, is missing or too low.
 */
export function expectedRows({ rows, estimated_rows }: Copy): number | undefined {
  return estimated_rows !== null && estimated_rows > rows ? estimated_rows : undefined;
}

export function describeProgress(copy: Copy): string {
  const expected = expectedRows(copy);
  const rows = expected
    ? `${formatCount(copy.rows)} of about ${plural(expected, 'row')}`
    : plural(copy.rows, 'row');
  return `${rows}, and ${formatCount(copy.tables_done)} of ${plural(copy.tables, 'table')}`;
}

/** Adds the full stop to a sentence. It does not capitalize the first letter, which may belong to a name. */
function asSentence(text: string): string {
  return /[^.;]$/.test(text) ? `${text}.` : text;
}
