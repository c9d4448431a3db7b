// The time axis of the picture of windows.

import type { Schemas } from '../../../api/client';
import { formatClock, formatDate, formatDateTime } from '../../../format';
import { DAY_MS, findTicks, roundStep } from '../../topic/timeline';

export interface Timing {
  /** The time that one column of the picture covers. */
  step: number;
  /** A window closes when stream time is this far after its end, unless `waitsRealTime`. */
  closeAfter: number;
  /** Whether a window then stays open for a day of real time, so that only the broker can tell if it is open. */
  waitsRealTime: boolean;
  /** Whether windows overlap. The picture then shows each of them only at its end. */
  overlapping: boolean;
  containsEnd: boolean;
}

export function timingOf({ tumbling, hopping, sliding, session }: Schemas['ProcessorWindow']): Timing {
  const grace = (tumbling ?? hopping ?? sliding ?? session)?.grace_ms ?? (sliding ? DAY_MS : undefined);
  return {
    step:
      tumbling?.size_ms ??
      hopping?.advance_ms ??
      session?.gap_ms ??
      Math.max(1, Math.ceil((sliding?.difference_ms ?? 0) / 4)),
    closeAfter: (grace ?? 0) + (session?.gap_ms ?? 0),
    waitsRealTime: grace === undefined,
    overlapping: Boolean(hopping ?? sliding),
    containsEnd: Boolean(sliding ?? session),
  };
}

/** The grace period of a window of this kind, such as `tumbling`, whose definition states none. */
export function describeDefaultGrace(kind: string): string {
  return kind === 'sliding' ? '24 h of stream time' : '24 h of real time';
}

/** The ticks of the time axis: at most about `count` times that are round in the browser's time zone. */
export function ticksBetween(from: number, to: number, count: number): { time: number; label: string }[] {
  const step = roundStep(to - from, Math.max(1, count));
  return findTicks(from, to, step).map((time) => {
    const clock = formatClock(time);
    return {
      time,
      label:
        step >= DAY_MS || clock === '00:00:00' ? formatDate(time) : clock.slice(0, step < 60_000 ? 8 : 5),
    };
  });
}

export function formatSpan({ start, end }: { start: number; end: number }): string {
  const text = `${formatDateTime(start)} to ${end - start < DAY_MS ? formatClock(end) : formatDateTime(end)}`;
  return start % 60_000 === 0 && end % 60_000 === 0 ? text.replace(/(\d\d:\d\d):00/g, '$1') : text;
}
