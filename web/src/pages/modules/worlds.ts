// What the modules of each world do, as the end of a sentence.

export const WORLDS: Record<string, string> = {
  transform: 'passes, drops, changes or rejects records',
  aggregator: 'computes the value of a key or window',
  stateful: 'keeps a state and a timer for each key, and writes records',
  partitioner: 'chooses the partition of a record',
  assignor: 'assigns partitions to the members of a group',
};

/** For each world, the noun for one input of a dry run. */
export const INPUT_NOUNS = {
  transform: 'record',
  partitioner: 'record',
  aggregator: 'key',
  assignor: 'member',
  stateful: 'key',
};
