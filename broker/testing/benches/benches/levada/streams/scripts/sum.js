// Throws on the orders below `least`.

import { aggregator } from 'levada';

export default aggregator({
  zero: () => 0,
  /** @type {(sum: number, record: { value: { amount: number } }, group: unknown, config: { least: number }) => number} */
  add(sum, { value }, _, { least }) {
    if (value.amount < least) throw new Error('too small');
    return sum + value.amount;
  },
  value: (sum) => sum,
});
