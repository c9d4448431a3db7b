// Assigns the partitions of each topic to its readers in turn.

import { assignor as made, type TopicPartition } from './levada/levada.js';

export const { module, assignor } = made({
  assign({ members, topics }) {
    const lists = members.map((): TopicPartition[] => []);
    topics.forEach(({ partitions }, topic) => {
      const readers = lists.filter((_, member) => members[member].subscribed.includes(topic));
      if (readers.length === 0) return;
      partitions.forEach(({ partition }, place) => readers[place % readers.length].push({ topic, partition }));
    });
    return lists;
  },
});
