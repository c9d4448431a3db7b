// Adds up the amounts of each key, and emits the total when the key has been quiet.
// Config: {"quiet_ms":60000}

import { stateful as made } from './levada/levada.js';

export const { module, stateful } = made({
  // The parts of a record that are read: 'key', 'value', 'headers', 'timestamp', 'place'. Fewer parts are faster.
  fields: ['value'],
  configSchema: { type: 'object', properties: { quiet_ms: { type: 'integer', minimum: 1 } }, required: ['quiet_ms'] },
  handle({ time, state = { count: 0, sum: 0 }, timer = 0, record }, config) {
    // The event of a timer has no record. Null removes the state, so a quiet key costs no memory.
    if (!record) return { state: null, emit: [{ value: state }] };
    const amount = record.value?.amount;
    if (typeof amount !== 'number') return {};
    return {
      state: { count: state.count + 1, sum: state.sum + amount },
      // A key has one timer, which this replaces. A record may be older than the one before it.
      timer: Math.max(timer, time + config.quiet_ms),
    };
  },
});
