// The sketch of plugins/docs/aggregators.md: the distinct customers, in 4,096 registers.

import { murmur2 } from 'levada';

import { sketchAggregator } from './sketch.js';

const REGISTERS = 4096;

export default sketchAggregator({
  zero: () => new Uint8Array(REGISTERS),
  /** @type {(registers: Uint8Array, record: { value: { customer: string } }) => Uint8Array} */
  add(registers, { value }) {
    const hash = murmur2(value.customer);
    const index = hash % REGISTERS;
    registers[index] = Math.max(registers[index], Math.clz32(hash | (REGISTERS - 1)) + 1);
    return registers;
  },
  /** @param {Uint8Array} registers */
  value(registers) {
    const empty = registers.filter((rank) => rank === 0).length;
    const estimate = (0.7211 * REGISTERS ** 2) / registers.reduce((sum, rank) => sum + 2 ** -rank, 0);
    return Math.round(estimate < 2.5 * REGISTERS && empty > 0 ? REGISTERS * Math.log(REGISTERS / empty) : estimate);
  },
  save: (registers) => registers.toBase64(),
  load: (stored) => Uint8Array.fromBase64(stored),
});
