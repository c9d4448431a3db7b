// The scripts with which the editor begins. Each runs on any topic, without a config.

import type { Schemas } from '../../../api/client';
import type { Field } from './sample';

export const TEMPLATES: Record<Schemas['WorldWord'], string> = {
  transform: `import { transform } from 'levada';

export default transform({
  // Return 'pass', 'drop', { reject: reason } or { emit: records }.
  transform({ value }, config) {
    if (!value) return 'drop';
    return { emit: [{ value: { checked: true, ...value } }] };
  },
});
`,
  aggregator: `import { aggregator } from 'levada';

// Counts the records of each key and window.
export default aggregator({
  zero: () => 0,
  add: (count, { value }) => count + 1,
  merge: (count, later) => count + later,
  value: (count) => ({ count }),
});
`,
  stateful: `import { stateful } from 'levada';

// Counts the records of a key, until it is quiet for a minute.
export default stateful({
  handle({ time, state = 0, timer = 0, record }, config) {
    // The event of a timer has no record.
    if (!record) return { state: null, emit: [{ value: state }] };
    return { state: state + 1, timer: Math.max(timer, time + 60_000) };
  },
});
`,
  partitioner: `import { murmur2, partitioner } from 'levada';

// Keeps together the keys that are equal before a colon.
export default partitioner({
  partition({ key }, partitionCount, config) {
    const tenant = (key ?? '').split(':')[0];
    return (murmur2(tenant) & 0x7fffffff) % partitionCount;
  },
});
`,
  assignor: `import { assignor } from 'levada';

// Assigns the partitions of each topic to its readers in turn.
export default assignor({
  assign({ members, topics }, config) {
    const lists = members.map(() => []);
    topics.forEach(({ partitions }, topic) => {
      const reads = (_, at) => members[at].subscribed.includes(topic);
      const readers = lists.filter(reads);
      partitions.forEach(({ partition }, at) => {
        readers[at % readers.length]?.push({ topic, partition });
      });
    });
    return lists;
  },
});
`,
};

/** The templates for a topic. If it has a `category`, the partitioner uses that field instead of the key. */
export function templatesFor(category?: Field): typeof TEMPLATES {
  if (!category) return TEMPLATES;
  const access = category.path.map((name) =>
    /^[a-z_]\w*$/i.test(name) ? `?.${name}` : `?.[${JSON.stringify(name)}]`,
  );
  const partitioner = `import { murmur2, partitioner } from 'levada';

// Records with the same value in this field share a partition.
export default partitioner({
  partition({ value }, partitionCount, config) {
    const field = String(value${access.join('')});
    return (murmur2(field) & 0x7fffffff) % partitionCount;
  },
});
`;
  return { ...TEMPLATES, partitioner };
}
