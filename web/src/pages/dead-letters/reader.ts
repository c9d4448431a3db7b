// Reads the newest dead letters of a topic.

import { ifFound, readGroup, RecentRecords } from '../../api/reads';
import { readLetter, type DeadLetter } from './letters';

/** Returns a function that reads the current dead letters, newest first. */
export function letterReader(topic: string, limit: number): () => Promise<DeadLetter[]> {
  const recent = new RecentRecords(topic, limit);
  return async () => {
    const records = await recent.read();
    const group = records.length > 0 ? await ifFound(readGroup(`redrive.${topic}`)) : undefined;
    const progress = new Map(group?.offsets.map(({ partition, committed }) => [partition, committed]));
    return records
      .toSorted((a, b) => b.timestamp - a.timestamp || b.offset - a.offset)
      .map((record) => readLetter(record, progress));
  };
}
