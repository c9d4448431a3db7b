// Recognises a broker that has only what `levada serve --demo` creates.

import type { Topic } from '../../api/topics';
import type { Inventory } from './inventory';

export const DEMO_TOPIC = 'earthquakes';
export const DEMO_PROCESSOR = 'quakes-per-network';
const DEMO_QUEUE = 'reports';

/** The names of the demo's topics and processors. Each processor writes to a topic with its own name. */
const DEMO_NAMES = [
  DEMO_TOPIC,
  DEMO_PROCESSOR,
  'quakes-avro',
  'quakes-late',
  'strongest-per-region',
  'energy-per-day',
  'networks',
  'reported_quakes',
  'quakes_per_kind',
];

/** The topic of the demo, while the user has added nothing and all processors run. */
export function findUntouchedDemo({ topics, processors, queues, readers }: Inventory): Topic | undefined {
  const untouched =
    [...topics, ...processors].every(({ name }) => DEMO_NAMES.includes(name)) &&
    processors.every(({ state }) => state === 'running') &&
    queues.every(({ name }) => name === DEMO_QUEUE) &&
    readers.every(({ kind }) => kind !== 'group');
  return untouched ? topics.find(({ name }) => name === DEMO_TOPIC) : undefined;
}
