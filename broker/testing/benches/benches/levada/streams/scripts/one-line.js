// Throws on the orders below `least`.

import { filter } from 'levada';

/** @type {(reason: string) => never} */
const fail = (reason) => {
  throw new Error(reason);
};

export default filter({ keep: ({ value }, { least }) => (value.amount < least ? fail('too small') : value.amount >= 500) });
