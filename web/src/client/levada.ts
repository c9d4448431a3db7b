// Live queries, live records and writes for web pages. The broker serves this module at /client/levada.js. Its types
// are in types/levada.d.ts.

export { produce, Producer } from './producer';
export { query, Query, sync } from './query';
export { subscribe, Subscription } from './subscription';
export type { QueryOptions, Row } from './types/levada';
