// The exports of interpreter.wit. They are fixed when the component is built, so each passes its calls on to the loaded script.

import '../../sdk-js/globals.js';
import * as sdk from '../../sdk-js/levada.js';
import { script } from '../../sdk-js/levada-parts.js';
import { kindOf } from '../../sdk-js/levada-values.js';
import { hashBytes, URL, URLSearchParams } from './packages.js';
import { isSqlFunction, sqlTransform } from './sql.js';
import { evaluate } from './syntax.js';

// The functions of the SDK that create a module, with its world.
const WORLDS = {
  filter: 'transform',
  transform: 'transform',
  partitioner: 'partitioner',
  assignor: 'assignor',
  aggregator: 'aggregator',
  stateful: 'stateful',
};
// The options without which each call would fail.
const NEEDED = {
  filter: ['keep'],
  transform: ['transform'],
  partitioner: ['partition'],
  assignor: ['assign'],
  aggregator: ['zero', 'add', 'value'],
  stateful: ['handle'],
};
const FIELDS = ['key', 'value', 'headers', 'timestamp', 'place', 'text', 'bytes'];

/** @type {string | undefined} */
let world;
// The interpreter is stored as a module, so it must describe itself without a script too.
let loaded = sdk.filter({
  keep: () => false,
  init() {
    throw new Error('it is the interpreter of scripts; use a script');
  },
});

const kinds = Object.fromEntries(Object.keys(WORLDS).map((kind) => [kind, (options) => define(kind, options)]));
const functions = { ...sdk, ...kinds, sha256, sqlFunction };
Object.assign(globalThis, { URL, URLSearchParams });

export const module = forward('module', ['describe', 'init']);
export const partitioner = forward('partitioner', ['partition']);
export const assignor = forward('assignor', ['assign']);
export const transformJson = forward('transformJson', ['transformJson']);
export const aggregator = forward('aggregator', ['fold', 'result', 'merge', 'subtract', 'migrate']);
export const aggregatorJson = forward('aggregatorJson', ['foldJson', 'resultJson']);
export const stateful = forward('stateful', ['handle', 'migrate']);

export function continueAfterExceptions() {
  script.exceptions = [];
}

/** @returns {[index: number, reason: string][]} */
export function takeExceptions() {
  return script.exceptions.splice(0);
}

/**
 * @param {string} text
 * @returns {string} its world
 */
export function loadScript(text) {
  try {
    Object.assign(script, { text, hasSymbols: text.includes('Symbol') });
    evaluate(text, functions, { isStrict: !isSqlFunction(text) });
  } catch (error) {
    throw sdk.failure(error);
  }
  if (world) return world;
  throw `it must call one of ${Object.keys(WORLDS).join(', ')}; for example: export default filter({ keep: ({ value }) => value.amount > 10 })`;
}

/**
 * Makes the module of this instance.
 * @param {keyof typeof WORLDS} kind
 * @param {Record<string, unknown>} options
 */
function define(kind, options) {
  if (world) throw new Error(`a script is one module, but this call of ${kind} makes a second one; put it into its own file`);
  const missing = NEEDED[kind].find((name) => typeof options?.[name] !== 'function');
  if (missing) throw new Error(`${kind} needs an object with the function ${missing}: ${kind}({ ${missing}(…) { … } })`);
  const { fields = [] } = options;
  if (!Array.isArray(fields) || !fields.every((field) => FIELDS.includes(field))) {
    throw new Error(`invalid fields ${JSON.stringify(fields)}: expected a list of ${FIELDS.join(', ')}`);
  }
  loaded = sdk[kind](options);
  world = WORLDS[kind];
  return loaded;
}

/**
 * What `CREATE FUNCTION … LANGUAGE JAVASCRIPT` calls.
 * @param {import('./sql.js').Declaration} declaration
 * @param {(...values: unknown[]) => unknown} wrapper has the parameters and the body
 */
function sqlFunction(declaration, wrapper) {
  return define('transform', { transform: sqlTransform(declaration, wrapper, script.text, functions) });
}

/**
 * @param {string | Uint8Array} data a text stands for its UTF-8
 * @returns {string} 64 hexadecimal digits
 */
function sha256(data) {
  if (typeof data === 'string' && data.isWellFormed()) return hashBytes(new TextEncoder().encode(data)).toHex();
  if (data instanceof Uint8Array) return hashBytes(data).toHex();
  throw new TypeError(`sha256 needs a text of whole characters or a Uint8Array, but got ${kindOf(data)}`);
}

/**
 * @param {string} name of an interface
 * @param {string[]} members its functions
 */
function forward(name, members) {
  return Object.fromEntries(members.map((member) => [member, (...values) => loaded[name][member](...values)]));
}
