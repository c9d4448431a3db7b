// A bundle of about 100 KB, which throws on the orders below `least`.
// ua-parser-js stays at version 1, because later ones are under the AGPL.

import { transform } from 'levada';
import geohash from 'ngeohash';
// Version 2 has the licence AGPL, so this is version 1.
import UAParser from 'ua-parser-js';
import * as z from 'zod';

export default transform({
  /** @param {{ least: number }} config */
  init: ({ least }) => z.object({
    id: z.string().startsWith('order-'),
    customer: z.string(),
    shop: z.string(),
    time: z.number().int(),
    amount: z.number().min(least),
    agent: z.string().transform((agent) => new UAParser(agent).getBrowser().name).optional(),
    place: z.tuple([z.number(), z.number()]).transform(([latitude, longitude]) => geohash.encode(latitude, longitude)).optional(),
  }),
  transform({ value }, Order) {
    const order = Order.parse(value);
    return order.amount >= 500 ? { emit: [{ value: order }] } : 'drop';
  },
});
