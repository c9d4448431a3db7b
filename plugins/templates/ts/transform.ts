// Drops records with a small number, rejects those without a number, and marks those with a huge one.
// Config: {"at_least":10}

import { transform } from './levada/levada.js';

interface Config {
  at_least: number;
}

// The value of a record. Nothing checks that it has this form, so the code does.
interface Order {
  amount?: unknown;
}

export const { module, transformJson } = transform<Config, Order | null>({
  // The parts of a record that are read: 'key', 'value', 'headers', 'timestamp', 'place'. Fewer parts are faster.
  fields: ['value'],
  configSchema: { type: 'object', properties: { at_least: { type: 'number' } }, required: ['at_least'] },
  transform({ value }, config) {
    if (typeof value?.amount !== 'number') return { reject: 'amount is not a number' };
    if (value.amount < config.at_least) return 'drop';
    if (value.amount > 1000 * config.at_least) return { emit: [{ value: { ...value, size: 'huge' } }] };
    return 'pass';
  },
});
