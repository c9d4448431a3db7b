// The rule at the boundary of a module: a value arrives and returns unchanged, or the call fails. All JSON passes through this file.
//
// - A *result* goes to readers, such as the value of an emitted record. It may have anything that has one usual form in JSON.
// - A *state* comes back to the module, as an accumulator does. It may have only what comes back the same.
//
// In both, a member that is undefined is left out, and -0 is 0. In a result, an item that is undefined is null.

import { binaryParts, script } from './levada-parts.js';

const hostRecords = await import('levada:contract/records@0.2.0').catch(() => undefined);

// In a stored state, 5n is {"levada:bigint":["5",1000000000000000]}. The large number makes the parser take its slow path, so that
// no other state needs a search for the name.
const BIGINT = 'levada:bigint';
const LARGE = 1e15;
// Marks a part of a stored record that is not UTF-8 in the same way. A header has its value in Base64 there, and a key has null.
const BINARY = 'levada:binary';
// An object without a prototype ends with this white space, which other readers of the state do not notice. Only while the state is
// written or parsed, a member stands for it.
const BARE_END = '\t \t}';
const BARE = 'levada:bare';
// Less than the stack allows.
const DEPTH_MAX = 500;
const PATH_LENGTH_MAX = 200;
const PLACE = ['topic', 'partition', 'offset'];
// The members with which an emitted record gives each of its parts.
const FORMS = {
  key: ['key', 'keyBytes', 'key_base64'], value: ['value', 'text', 'valueBytes', 'value_base64', 'tombstone'], headers: ['headers'],
  timestamp: ['timestamp'],
};
const IRREGULAR = Symbol('irregular');
const { isArray } = Array;
const { isFinite, isSafeInteger } = Number;
const { getPrototypeOf, keys, values } = Object;
const { parse, stringify } = JSON;
const OBJECT = Object.prototype;
const ARRAY = Array.prototype;
const ONLY_HAS_OWN = Object.create(null, { hasOwnProperty: { value: OBJECT.hasOwnProperty, writable: true } });

// The prototype with which an object without one comes back from a state.
let barePrototype = null;

/**
 * Before release 0.4.0, each object came back with a prototype. A module that calls `hasOwnProperty` keeps that one method.
 * @param {string} source of the module
 */
export function chooseBarePrototype(source) {
  barePrototype = source.includes('.hasOwnProperty(') ? ONLY_HAS_OWN : null;
}

// Stands for a key that is not UTF-8. It equals no text, and an emitted record may pass it on. Any other use fails.
export const BINARY_KEY = binaryPart('the key is not UTF-8: read keyBytes instead');
// The same in a record that comes back from a state. The module never had the key's bytes, so it cannot pass this one on.
const STORED_BINARY_KEY = binaryPart('the key of the stored record is not UTF-8');

/**
 * The same for the value of a header. It has only the member `bytes`.
 * @param {string} encoded the value in Base64
 * @returns {object}
 */
export function binaryHeader(encoded) {
  const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
  return binaryPart('the value of the header is not UTF-8: read its member bytes instead', bytes);
}

/**
 * @param {string} reason why a use fails
 * @param {Uint8Array} [bytes]
 */
function binaryPart(reason, bytes) {
  function fail() {
    throw new Error(reason);
  }
  function get(_, name) {
    if (name === 'toJSON' && writing === 'state') return () => ({ [BINARY]: [bytes ? bytes.toBase64() : null, LARGE] });
    return (name === 'bytes' && bytes) || fail();
  }
  const part = new Proxy({}, { get, ownKeys: fail });
  binaryParts.set(part, bytes);
  return part;
}

// A function of the module has returned something that the broker cannot take unchanged.
export class Misfit extends Error {
  constructor(value, rule, path = '') {
    super(rule);
    this.value = value;
    this.path = path;
  }

  // The whole message, for the function with this name.
  describe(name) {
    const path = this.path.length > PATH_LENGTH_MAX ? `${this.path.slice(0, PATH_LENGTH_MAX)}…` : this.path;
    return `${name} returned ${kindOf(this.value)}${path && ` as ${path.replace(/^\./, '')}`}: ${this.message}`;
  }
}

// An error whose message is complete, with its line.
export class Reason {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

// A verdict whose JSON is checked and written.
export class Written {
  constructor(json) {
    this.json = json;
  }
}

// Adds the outer part of a path to an error, and returns the error.
export function within(error, name) {
  if (error instanceof Misfit) error.path = (typeof name === 'number' ? `[${name}]` : `.${name}`) + error.path;
  return error;
}

// A short text for a value in a message. It shows no text of a record.
export function kindOf(value) {
  if (typeof value === 'string') return 'a text';
  if (typeof value === 'function' || typeof value === 'symbol') return `a ${typeof value}`;
  if (typeof value !== 'object' || value === null) return String(value);
  if (isArray(value)) return 'an array';
  return isPlain(value) ? 'an object' : `an instance of ${value[Symbol.toStringTag] || value.constructor?.name || 'a class'}`;
}

// Parses JSON without rounding an integer. The broker restores the digits of fractions, such as those of 1.50.
export function fromJson(json) {
  return hasLargeNumber(json) ? parse(json, exactNumber) : parse(json);
}

// Parses what `stateJson` has written.
export function stateFromJson(json) {
  if (hasBareEnd(json)) return parse(json.replace(/(\{\s*)?\t \t\}/g, (_, start) => `${start ?? ','}"${BARE}":0}`), storedValue);
  return hasLargeNumber(json) ? parse(json, storedValue) : parse(json);
}

// Parses the events of a stateful module, which have both records and states.
export function eventsFromJson(json) {
  if (!hasLargeNumber(json) && !hasBareEnd(json)) return parse(json);
  const stored = stateFromJson(json);
  return parse(json, exactNumber).map((event, index) => ('state' in event ? { ...event, state: stored[index].state } : event));
}

/** @param {string} json */
function hasBareEnd(json) {
  // `includes` takes much longer.
  return json.replace(BARE_END, '').length < json.length;
}

function hasLargeNumber(json) {
  return hostRecords?.hasLargeNumber(json) ?? /\d{16}|\d[eE]/.test(json);
}

// A large integer stays a Number only if that has both its value and its digits.
function exactNumber(_, value, context) {
  if (typeof value !== 'number' || Math.abs(value) < 2 ** 53) return value;
  if (!/^-?\d+$/.test(context.source)) return isFinite(value) ? value : JSON.rawJSON(context.source);
  const integer = BigInt(context.source);
  return String(value) === context.source && BigInt(value) === integer ? value : integer;
}

// What JavaScript has written from a Number, such as a large sum, stays a Number.
function storedValue(name, value, context) {
  if (typeof value === 'number') return String(value) === context.source ? value : exactNumber(name, value, context);
  if (value?.[BARE] === 0 && delete value[BARE]) return Object.setPrototypeOf(value, barePrototype);
  const binary = value?.[BINARY];
  if (binary?.[1] === LARGE) return binary[0] === null ? STORED_BINARY_KEY : binaryHeader(binary[0]);
  const mark = value?.[BIGINT];
  return mark?.[1] === LARGE && /^-?\d+$/.test(mark[0]) ? BigInt(mark[0]) : value;
}

// The JSON of a result. `name` is its place in what the function has returned.
export function resultJson(value, name) {
  return checkedJson(value, 'result', name);
}

// The same for a state.
export function stateJson(value, name) {
  return checkedJson(value, 'state', name);
}

// Returns a state as it would come back from the broker. It shares nothing with other values, and neither did the `earlier` state.
export function storedState(value, name, earlier) {
  const copy = regularCopy(value, 0, earlier);
  return copy === IRREGULAR ? stateFromJson(stateJson(value, name)) : copy;
}

// `check` is the rule. But in QuickJS it takes half as long as JSON.stringify, so it runs only for a value that is in doubt:
// - JSON.stringify writes null for NaN, for an infinity, and for an item that it lacks.
// - It asks each object and each function for `toJSON`. So the functions below see all that are not plain.
// - It leaves out a symbol without a trace, but a script with symbols has that word.
// - It cannot ask an object without a prototype. So the JSON of such an object has more braces than those that were asked.
let writing;
let isInDoubt;
let objectsAsked;

function checkedJson(value, kind, name) {
  let json;
  writing = kind;
  isInDoubt = script.hasSymbols;
  objectsAsked = 0;
  try {
    json = stringify(value);
    if (kind === 'state' && json && json.length - json.replaceAll('{', '').length > objectsAsked && hasBareObject(value)) {
      const marked = stringify(value, (_, item) => (isBare(item) ? { ...item, [BARE]: 0 } : item));
      json = marked.replace(/(?:,|(?<=\{))"levada:bare":0\}/g, BARE_END);
    }
  } finally {
    writing = undefined;
    if (isInDoubt || json === undefined || hasOtherNulls(json, value)) check(value, kind === 'state', 0, name);
  }
  return json;
}

/**
 * Whether a value is an object without a prototype, such as `Object.create(null)`.
 * @param {unknown} value
 */
function isBare(value) {
  if (typeof value !== 'object' || value === null) return false;
  const prototype = getPrototypeOf(value);
  return prototype === ONLY_HAS_OWN || (prototype === null && !JSON.isRawJSON(value));
}

/**
 * @param {any} value
 * @returns {boolean}
 */
function hasBareObject(value) {
  if (typeof value !== 'object' || value === null || typeof value.toJSON === 'function') return false;
  return isBare(value) || values(value).some(hasBareObject);
}

// Whether the JSON of a value has more nulls than the value's own members explain.
function hasOtherNulls(json, value) {
  // `includes` and `indexOf` take much longer.
  let count = (json.length - json.replaceAll('null', '').length) / 4;
  if (count === 0) return false;
  if (value === null || value.toJSON || isArray(value)) return true;
  const items = values(value);
  for (let at = items.indexOf(null); at >= 0; at = items.indexOf(null, at + 1)) count--;
  return count !== 0;
}

Object.defineProperty(OBJECT, 'toJSON', {
  configurable: true,
  get() {
    if (!writing) return undefined;
    if (getPrototypeOf(this) === OBJECT) objectsAsked++;
    else if (!isPlainArray(this, writing === 'state')) isInDoubt = true;
    return undefined;
  },
  set(value) {
    Object.defineProperty(this, 'toJSON', { value, enumerable: true, writable: true, configurable: true });
  },
});

const dateToJson = Date.prototype.toJSON;
Date.prototype.toJSON = function toJSON(name) {
  if (writing === 'state') isInDoubt = true;
  return dateToJson.call(this, name);
};

Object.defineProperty(BigInt.prototype, 'toJSON', { value: bigIntToJson, writable: true, configurable: true });

// The last large integer that the module itself has written. With these, `JSON.parse(JSON.stringify(value))` is an exact copy.
let ownDigits;
JSON.parse = (json, reviver) => parse(json, reviver ?? (ownDigits && String(json).includes(ownDigits) ? exactNumber : undefined));

function bigIntToJson() {
  const digits = String(this);
  if (!writing && !isSafeInteger(Number(this))) ownDigits = digits;
  // Without its mark, it would come back as the Number with these digits.
  return writing === 'state' && String(Number(this)) === digits ? { [BIGINT]: [digits, LARGE] } : JSON.rawJSON(digits);
}

// Throws if JSON would change a value. `name` is its place in the outer value.
function check(value, isState, depth, name) {
  try {
    if (typeof value !== 'object') return checkPrimitive(value);
    if (value === null || (isState && binaryParts.has(value))) return;
    if (depth > DEPTH_MAX) throw new Misfit(value, `it contains itself, or has more than ${DEPTH_MAX} levels`);
    if (value instanceof Date) return checkDate(value, isState);
    if (typeof value.toJSON === 'function') return check(value.toJSON(), isState, depth + 1);
    if (value instanceof Number || value instanceof String || value instanceof Boolean) return checkPrimitive(value.valueOf());
    const isList = isArray(value);
    if (isList && hasNamedMembers(value, isState)) throw new Misfit(value, 'JSON has no named members in an array; use an object');
    if (!isList && getPrototypeOf(value) !== OBJECT) checkClass(value, isState);
    const items = isList ? value : values(value);
    for (let index = 0; index < items.length; index++) {
      const item = items[index];
      if (isFinite(item) || item === null || typeof item === 'string' || typeof item === 'boolean') continue;
      if (item === undefined && !(isList && isState)) continue;
      try {
        check(item, isState, depth + 1);
      } catch (error) {
        throw within(error, isList ? index : keys(value)[index]);
      }
    }
  } catch (error) {
    throw name === undefined ? error : within(error, name);
  }
}

function checkPrimitive(value) {
  if (typeof value === 'number' && !isFinite(value)) throw new Misfit(value, 'JSON has only finite numbers');
  if (value === undefined) throw new Misfit(value, 'expected a value or null');
  if (typeof value === 'function' || typeof value === 'symbol') throw new Misfit(value, 'expected JSON');
}

function checkDate(date, isState) {
  if (!isFinite(date.getTime())) throw new Misfit(date, 'the date is invalid');
  if (isState) throw new Misfit(date, 'it would come back as a text; store its getTime() or its toISOString()');
}

function isPlainArray(value, isState) {
  return getPrototypeOf(value) === ARRAY && !hasNamedMembers(value, isState);
}

// In a result, an array with items may have such members. In a state, only the array that `match` returns may have them.
function hasNamedMembers(array, isState) {
  return (isState || array.length === 0) && values(array).length > array.length && !(array.input !== undefined && array.index >= 0);
}

// A faster way than through JSON, for plain objects, arrays, texts, finite numbers, booleans and null. `owned` may need no copy.
function regularCopy(value, depth, owned) {
  if (typeof value !== 'object') {
    if (isFinite(value)) return value + 0;
    return typeof value === 'string' || typeof value === 'boolean' ? value : IRREGULAR;
  }
  if (value === null) return value;
  const hasPrototype = getPrototypeOf(value) === OBJECT;
  const isObject = hasPrototype || isBare(value);
  if (depth > DEPTH_MAX || !(isObject || isPlainArray(value, true))) return IRREGULAR;
  const items = isObject ? values(value) : value;
  // These functions are much faster than the loop. A zero may be -0, and `every` skips holes.
  const hasOnlyNumbers = items.every(isFinite) && !items.includes(0) && (isObject || !items.includes(undefined));
  if (hasOnlyNumbers && value === owned) return value;
  const copy = hasPrototype ? { ...value } : isObject ? { __proto__: barePrototype, ...value } : [...value];
  if (hasOnlyNumbers) return copy;
  let names;
  for (let index = 0, { length } = items; index < length; index++) {
    const item = items[index];
    if (item && (isFinite(item) || typeof item === 'string')) continue;
    const own = regularCopy(item, depth + 1);
    if (own === IRREGULAR) return own;
    if (!Object.is(own, item)) copy[isObject ? (names ??= keys(copy))[index] : index] = own;
  }
  return copy;
}

function checkClass(value, isState) {
  if (isPlain(value)) return;
  const hasOnlyMembers = OBJECT.toString.call(value) === '[object Object]' && !(Symbol.iterator in value) && keys(value).length > 0;
  if (!hasOnlyMembers) throw new Misfit(value, 'JSON would lose its content; use an array, a plain object or a text');
  if (isState) throw new Misfit(value, 'it would come back without its class; use a plain object');
}

// The records that a module gets have prototypes of their own, but no class.
function isPlain(object) {
  const prototype = getPrototypeOf(object);
  return prototype === null || prototype === ONLY_HAS_OWN || (prototype.constructor === Object && !(Symbol.toStringTag in object));
}

// Copies the arrays and plain objects of a value that need not be JSON.
export function unshared(value) {
  if (typeof value !== 'object' || value === null) return value;
  if (isArray(value)) return value.map(unshared);
  if (getPrototypeOf(value) !== OBJECT && !isBare(value)) return value;
  const copy = isBare(value) ? { __proto__: barePrototype, ...value } : { ...value };
  for (const name in copy) if (typeof copy[name] === 'object') copy[name] = unshared(copy[name]);
  return copy;
}

// Whether a filter keeps its record, for a result that is truthy but not true. Data may look like a verdict, so the text of `keep` decides.
export function isKept(result, keep) {
  const isVerdict = (result === 'drop' || result.reject !== undefined) && /\b(?:drop|reject)\b/.test(keep);
  if (isVerdict || typeof result === 'function' || result instanceof Promise) throw new Misfit(result, 'expected true or false');
  return true;
}

// A Uint32Array would make a partition of anything. A boolean can choose only between two.
export function checkedPartition(result, count) {
  const type = typeof result;
  const isNumeric = type === 'bigint' || (type === 'string' && /^\d+$/.test(result)) || (type === 'boolean' && count <= 2);
  const partition = isNumeric ? Number(result) : result;
  if (isIndex(partition) && partition < count) return partition;
  throw new Misfit(result, `expected the number of a partition, from 0 to ${count - 1}`);
}

// The bindings would trap on another form, or change its numbers.
export function checkedAssignment(lists) {
  const rule = 'expected a list of { topic: index, partition } for each member';
  if (!isArray(lists)) throw new Misfit(lists, rule);
  for (const [member, list] of lists.entries()) {
    if (!isArray(list)) throw new Misfit(list, rule, `lists[${member}]`);
    const at = list.findIndex((item) => !isIndex(item?.topic) || !isIndex(item.partition));
    if (at < 0) continue;
    const name = isIndex(list[at]?.topic) ? 'partition' : 'topic';
    throw new Misfit(list[at]?.[name], rule, `lists[${member}][${at}].${name}`);
  }
  return lists;
}

function isIndex(value) {
  return typeof value === 'number' && value >>> 0 === value;
}

// The JSON of what a transform has returned. `input` is its record, and `isTombstone(input)` tells whether that has no value.
export function verdictJson(verdict, input, isTombstone) {
  if (verdict === 'pass') return '"pass"';
  if (verdict === 'drop') return '"drop"';
  if (verdict?.emit?.length === 1 && isArray(verdict.emit) && keys(verdict).length === 1) {
    const usual = usualRecordJson(verdict.emit[0], 'emit[0].value');
    if (usual) return `{"emit":[${usual}]}`;
  }
  if (verdict instanceof Written) return verdict.json;
  const rule = "expected 'pass', 'drop', { reject: reason } or { emit: [{ value }] }";
  if (typeof verdict !== 'object' || verdict === null) throw new Misfit(verdict, rule);
  const { emit, reject } = verdict;
  for (const name in verdict) {
    if (name !== 'emit' && name !== 'reject' && verdict[name] !== undefined) throw new Misfit(verdict[name], rule, name);
  }
  if ((emit === undefined) === (reject === undefined)) throw new Misfit(verdict, rule);
  if (emit !== undefined) return `{"emit":[${recordsJson(emit, input, isTombstone)}]}`;
  if (typeof reject !== 'string') throw new Misfit(reject, 'expected the reason as a text', 'reject');
  return `{"reject":${stringify(reject.toWellFormed())}}`;
}

// The same for a stateful module. The event of a timer has no `input`.
export function reactionJson(reaction, input, isTombstone) {
  if (reaction === undefined || reaction === null) return '{}';
  const rule = 'expected { state, timer, emit }';
  if (reaction.constructor !== Object && OBJECT.toString.call(reaction) !== '[object Object]') throw new Misfit(reaction, rule);
  const { state, timer, emit } = reaction;
  const names = keys(reaction);
  if (names.length > (state !== undefined) + (timer !== undefined) + (emit !== undefined)) {
    const other = names.find((name) => !['state', 'timer', 'emit'].includes(name) && reaction[name] !== undefined);
    if (other !== undefined) throw new Misfit(reaction[other], rule, other);
  }
  const json = state === undefined ? '{' : '{"state":' + checkedJson(state, 'state', 'state');
  let rest = '';
  if (timer !== undefined) rest = ',"timer":' + (isSafeInteger(timer) || timer === null ? timer : millisecondsOf(timer, 'timer'));
  if (emit !== undefined && emit !== null) rest += `,"emit":[${recordsJson(withoutPlaces(emit, input, isTombstone), input, isTombstone)}]`;
  return json + (state === undefined ? rest.slice(1) : rest) + '}';
}

/**
 * A stateful module may emit a record that it has stored. Such a record still has the place from which it was read. If it is a
 * tombstone, it has no value, and must not get that of the input.
 * @param {any} records
 * @param {Record<string, unknown> | undefined} input
 * @param {(record: object) => boolean} isTombstone
 */
function withoutPlaces(records, input, isTombstone) {
  if (!isArray(records)) return records;
  return records.map((record) => {
    if (!record || !hasPlace(record)) return record;
    const parts = { ...record };
    for (const name of PLACE) delete parts[name];
    if (!isTombstone(record) || hasPart(record, 'value')) return parts;
    const isInput = input && hasPlace(input) && PLACE.every((name) => input[name] === record[name]);
    return isInput ? parts : { ...parts, tombstone: true };
  });
}

/** @param {object} record */
function hasPlace(record) {
  return Object.hasOwn(record, 'topic') && Object.hasOwn(record, 'partition') && Object.hasOwn(record, 'offset');
}

/**
 * Whether an emitted record has a part, in any form.
 * @param {object} record
 * @param {keyof typeof FORMS} part
 */
export function hasPart(record, part) {
  return FORMS[part].some((name) => Object.hasOwn(record, name));
}

/**
 * Whether a state has a tombstone in a form that can be emitted, but that will not come back as a tombstone: the record itself without
 * its place, or an object such as `{ key, value }`.
 * @param {any} state
 * @param {object} tombstone the record of the event
 * @returns {boolean}
 */
export function losesTombstone(state, tombstone) {
  if (typeof state !== 'object' || state === null || binaryParts.has(state)) return false;
  if (state === tombstone) return !hasPlace(state) && !Object.hasOwn(state, 'tombstone');
  if (Object.hasOwn(state, 'value') && state.value === undefined) {
    return keys(state).every((name) => name === 'to' || Object.hasOwn(FORMS, name));
  }
  return typeof state.toJSON !== 'function' && values(state).some((item) => losesTombstone(item, tombstone));
}

function recordsJson(records, input, isTombstone) {
  if (!isArray(records)) throw new Misfit(records, 'expected a list of records, such as [{ value }]', 'emit');
  let json = '';
  let index = 0;
  try {
    for (; index < records.length; index++) {
      json += (index ? ',' : '') + (usualRecordJson(records[index], 'value') ?? recordJson(records[index], input, isTombstone));
    }
  } catch (error) {
    throw within(within(error, index), 'emit');
  }
  return json;
}

// A faster way for { value } and { key, value }. Undefined for other records.
function usualRecordJson(record, valueName) {
  if (record?.constructor !== Object) return undefined;
  const names = keys(record);
  const hasKey = names.length === 2 && names.includes('key') && typeof record.key === 'string' && record.key.isWellFormed();
  if (!(hasKey ? names.includes('value') : names.length === 1 && names[0] === 'value') || record.value === undefined) return undefined;
  const value = checkedJson(record.value, 'result', valueName);
  return hasKey ? `{"key":${stringify(record.key)},"value":${value}}` : `{"value":${value}}`;
}

// The broker copies an absent part from the input. So a part that is undefined must not look absent.
function recordJson(record, input, isTombstone) {
  if (record?.constructor !== Object && OBJECT.toString.call(record) !== '[object Object]') {
    throw new Misfit(record, 'expected a record, such as { value }');
  }
  let others = '';
  let key, value, missing;
  for (const name in record) {
    const part = record[name];
    switch (name) {
      case 'value':
      case 'text':
      case 'valueBytes':
      case 'value_base64':
      case 'tombstone': {
        const member = valueMember(name, part);
        if (member && value && member !== value) {
          const remedy = 'set the unwanted form to undefined, as in { ...record, value: undefined, tombstone: true }';
          throw new Misfit(part, `the record has its value in another form too; ${remedy}`, `.${name}`);
        }
        if (member) value = member;
        else if (name !== 'tombstone') missing = name;
        break;
      }
      case 'key':
      case 'keyBytes':
      case 'key_base64': {
        if (part === BINARY_KEY) break;
        if (part === STORED_BINARY_KEY) throw new Misfit(part, 'a state cannot keep a key that is not UTF-8; set another key', '.key');
        const member = part === null ? '"key":null' : partMember('key', name, part);
        if (key && member !== key) throw new Misfit(part, 'the record has its key in another form too; leave one of them out', `.${name}`);
        key = member;
        break;
      }
      default:
        others += otherMember(name, part, input);
    }
  }
  if (!value && missing && !(input && isTombstone(input))) {
    throw new Misfit(record[missing], 'give it a value, or leave it out to copy that of the input', `.${missing}`);
  }
  if (!value && !input) throw new Misfit(record, 'the record of a timer needs a value or a tombstone');
  return `{${((key ? `,${key}` : '') + (value ? `,${value}` : '') + others).slice(1)}}`;
}

function valueMember(name, part) {
  if (part === undefined) return undefined;
  if (name === 'value') return `"value":${resultJson(part, name)}`;
  if (name === 'tombstone') {
    if (typeof part !== 'boolean') throw new Misfit(part, 'expected true or false', `.${name}`);
    return part ? '"tombstone":true' : undefined;
  }
  if (part === null) return name === 'valueBytes' ? '"tombstone":true' : undefined;
  return partMember('value', name, part);
}

// A key or a value that is given as text or as bytes.
function partMember(partName, name, part) {
  if (!name.endsWith('Bytes')) return `"${name}":${textJson(part, `.${name}`)}`;
  if (!(part instanceof Uint8Array)) throw new Misfit(part, 'expected a Uint8Array', `.${name}`);
  return `"${partName}_base64":"${part.toBase64()}"`;
}

function otherMember(name, part, input) {
  switch (name) {
    case 'to':
      return part === undefined || part === null ? '' : `,"to":${textJson(part, '.to')}`;
    case 'timestamp':
      return `,"timestamp":${millisecondsOf(part, name)}`;
    case 'headers':
      if (!isArray(part)) throw new Misfit(part, 'expected a list of [name, value]', '.headers');
      return `,"headers":[${Array.from(part, headerJson)}]`;
    default:
      // A copy of the input has its place.
      if (part === undefined || (PLACE.includes(name) && input && Object.hasOwn(input, name) && input[name] === part)) return '';
      throw new Misfit(part, 'a record has key, value, headers, timestamp and to; put your own members into its value', `.${name}`);
  }
}

function headerJson(header, index) {
  const path = `.headers[${index}]`;
  if (!isArray(header) || header.length !== 2) throw new Misfit(header, 'expected [name, value]', path);
  const name = textJson(header[0], `${path}[0]`);
  const bytes = binaryParts.get(header[1]);
  if (bytes) return `[${name},{"base64":"${bytes.toBase64()}"}]`;
  return `[${name},${header[1] === null ? null : textJson(header[1], `${path}[1]`)}]`;
}

function textJson(text, path) {
  return stringify(checkedText(text, path));
}

// Checks a text that becomes UTF-8.
export function checkedText(text, path) {
  if (typeof text !== 'string') throw new Misfit(text, 'expected a text', path);
  if (text.isWellFormed()) return text;
  throw new Misfit(text, 'it has half of a character, as after a cut through an emoji; use toWellFormed()', path);
}

// A timer must not fire early, so only its fraction is rounded, and up.
function millisecondsOf(time, name) {
  const number = typeof time === 'number' || typeof time === 'bigint' || time instanceof Date ? Number(time) : NaN;
  const whole = name === 'timer' ? Math.ceil(number) : number;
  if (isSafeInteger(whole)) return whole;
  throw new Misfit(time, 'expected a valid Date, or whole milliseconds since 1970', `.${name}`);
}
