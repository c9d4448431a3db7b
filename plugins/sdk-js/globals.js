// The globals that QuickJS lacks, and that many packages from npm need when they load. build.js puts this file into each module.

import { binaryParts, warn } from './levada-parts.js';

// One character of UTF-8, or as much of one as is valid.
const CHARACTER = new RegExp([
  '[\xc2-\xdf][\x80-\xbf]?',
  '\xe0(?:[\xa0-\xbf][\x80-\xbf]?)?',
  '\xed(?:[\x80-\x9f][\x80-\xbf]?)?',
  '[\xe1-\xef][\x80-\xbf]{0,2}',
  '\xf0(?:[\x90-\xbf][\x80-\xbf]{0,2})?',
  '\xf4(?:[\x80-\x8f][\x80-\xbf]{0,2})?',
  '[\xf1-\xf3][\x80-\xbf]{0,3}',
  '[\x80-\xff]',
].join('|'), 'g');

class Encoder {
  encoding = 'utf-8';

  encode(text = '') {
    const binary = unescape(encodeURIComponent(String(text).toWellFormed()));
    return Uint8Array.fromBase64(btoa(binary));
  }

  encodeInto(text, target) {
    const bytes = this.encode(text);
    let written = Math.min(bytes.length, target.length);
    // Only whole characters.
    while ((bytes[written] & 0xc0) === 0x80) written--;
    target.set(bytes.subarray(0, written));
    return { read: new Decoder('utf-8', { ignoreBOM: true }).decode(bytes.subarray(0, written)).length, written };
  }
}

class Decoder {
  // Packages create decoders that they never use, so only `decode` rejects another encoding.
  constructor(encoding = 'utf-8', { fatal = false, ignoreBOM = false } = {}) {
    Object.assign(this, { encoding: encoding.toLowerCase().replace('utf8', 'utf-8'), fatal, ignoreBOM });
  }

  decode(input = new Uint8Array(), { stream = false } = {}) {
    if (this.encoding !== 'utf-8' || stream) throw new RangeError('the TextDecoder of a module reads only whole texts in UTF-8');
    const bytes = ArrayBuffer.isView(input) ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength) : new Uint8Array(input);
    const binary = atob(bytes.toBase64());
    let text = decoded(binary);
    if (text === undefined && this.fatal) throw new TypeError('the bytes are not UTF-8');
    text ??= binary.replace(CHARACTER, (character) => decoded(character) ?? '\ufffd');
    return !this.ignoreBOM && text.startsWith('\ufeff') ? text.slice(1) : text;
  }
}

// The text of a string that has a character for each byte, or undefined if these are not UTF-8.
function decoded(binary) {
  try {
    return decodeURIComponent(escape(binary));
  } catch {
    return undefined;
  }
}

// `copies` has the copy of each object so far, so that an object may contain itself.
function copied(value, copies) {
  if (typeof value === 'function' || typeof value === 'symbol') throw new TypeError(`structuredClone cannot copy a ${typeof value}`);
  if (typeof value !== 'object' || value === null || JSON.isRawJSON(value) || binaryParts.has(value)) return value;
  if (copies.has(value)) return copies.get(value);
  const known = (copy) => copies.set(value, copy) && copy;
  if (value instanceof Date || value instanceof RegExp) return known(new value.constructor(value));
  if (value instanceof Error) return known(Object.create(Object.getPrototypeOf(value), Object.getOwnPropertyDescriptors(value)));
  if (value instanceof ArrayBuffer) return known(value.slice(0));
  if (ArrayBuffer.isView(value)) {
    return known(new value.constructor(copied(value.buffer, copies), value.byteOffset, value.length ?? value.byteLength));
  }
  if (value instanceof Map || value instanceof Set) {
    const copy = known(value instanceof Map ? new Map() : new Set());
    value.forEach((item, key) => (copy.set ? copy.set(copied(key, copies), copied(item, copies)) : copy.add(copied(item, copies))));
    return copy;
  }
  const copy = known(Array.isArray(value) ? new Array(value.length) : {});
  for (const [name, item] of Object.entries(value)) {
    // An assignment would give the name `__proto__` its special meaning.
    Object.defineProperty(copy, name, { value: copied(item, copies), enumerable: true, writable: true, configurable: true });
  }
  return copy;
}

// The SDK gives `Math.random` the seed of the record. So these bytes are no secrets.
function getRandomValues(array) {
  const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
  for (let at = 0; at < bytes.length; at++) bytes[at] = Math.random() * 256;
  return array;
}

function randomUUID() {
  const hex = (digits) => Math.floor(Math.random() * 16 ** digits).toString(16).padStart(digits, '0');
  const variant = '89ab'[Math.floor(Math.random() * 4)];
  return `${hex(8)}-${hex(4)}-4${hex(3)}-${variant}${hex(3)}-${hex(12)}`;
}

// The order of the Unicode Collation Algorithm (UTS #10) for English, which browsers use: that of characters, and that of accents.
const [SYMBOLS, ALPHANUMERICS] = ['\t\n\v\f\r _-,;:!?.\'"()[]{}@*/\\&#%`^+<=>|~$', '0123456789abcdefghijklmnopqrstuvwxyz'];
const ACCENTS = '\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335\u036f';
// The letters that sort as others, although Unicode does not decompose them.
const VARIANTS = { ø: 'o\u0338', đ: 'd\u0335', ł: 'l\u0335', ß: 's\u036fs', æ: 'a\u036fe', œ: 'o\u036fe' };
const PLAIN = /^[0-9a-z]*$/;
const [SORT_KEYS_MAX, SORT_KEY_LENGTH_MAX] = [10_000, 100];
const sortKeys = new Map();

/**
 * Compares as `localeCompare` does in a browser. That of QuickJS compares code points, so it sorts `Zoe` before `ana`.
 * @param {string} one
 * @param {string} other
 * @returns {-1 | 0 | 1}
 */
export function compareTexts(one, other) {
  const arePlain = PLAIN.test(one) && PLAIN.test(other);
  const [first, second] = arePlain ? [one, other] : [sortKey(one), sortKey(other)];
  return first < second ? -1 : first > second ? 1 : 0;
}

/**
 * Returns a text that sorts by the letters, then by their accents, and then by their case.
 * @param {string} text
 * @returns {string}
 */
function sortKey(text) {
  if (sortKeys.has(text)) return sortKeys.get(text);
  let [letters, accents, cases] = ['', '', ''];
  for (const character of text.normalize('NFD')) {
    const lower = character.toLowerCase();
    for (const part of VARIANTS[lower] ?? lower) {
      const accent = ACCENTS.indexOf(part);
      if (accent >= 0 || (part > '\x7f' && /\p{Mn}/u.test(part))) {
        accents += accent >= 0 ? String.fromCharCode(2 + accent) : part;
      } else {
        letters += weightOf(part);
        accents += '\x01';
        cases += lower === character ? 'a' : 'b';
      }
    }
  }
  const key = `${letters}\0${accents}\0${cases}`;
  if (sortKeys.size === SORT_KEYS_MAX) sortKeys.clear();
  if (text.length <= SORT_KEY_LENGTH_MAX) sortKeys.set(text, key);
  return key;
}

/**
 * Symbols come before digits, and other alphabets after the Latin one.
 * @param {string} character in lower case, without an accent
 * @returns {string}
 */
function weightOf(character) {
  if (ALPHANUMERICS.includes(character)) return character;
  if (SYMBOLS.includes(character)) return String.fromCharCode(1 + SYMBOLS.indexOf(character));
  warn('localeCompare knows only the order of Latin letters and ASCII; unlike a browser, it sorts other characters by code point');
  return /[\p{L}\p{N}]/u.test(character) ? character : `/${character}`;
}

export const globals = {
  crypto: { getRandomValues, randomUUID },
  TextEncoder: Encoder,
  TextDecoder: Decoder,
  structuredClone: (value) => copied(value, new Map()),
  global: globalThis,
  self: globalThis,
};

for (const [name, value] of Object.entries(globals)) globalThis[name] ??= value;

// Without Intl, these methods would ignore a locale and its options, such as a time zone.
function refuseLocales(prototype, name, isHarmless = () => false) {
  const own = prototype[name];
  const start = name === 'localeCompare' ? 1 : 0;
  const { [name]: method } = {
    [name](...values) {
      if (values[start + 1] === undefined && (values[start] === undefined || isHarmless(values[start]))) return own.apply(this, values);
      const advice = prototype === Date.prototype ? 'use the methods for UTC, or FORMAT_TIMESTAMP in SQL' : 'call it without them';
      throw new RangeError(`${name} would ignore its locale and options, because a module has no Intl; ${advice}`);
    },
  };
  prototype[name] = method;
}

if (!globalThis.Intl) {
  for (const kind of [Object, Array, Number, Date, Object.getPrototypeOf(Uint8Array)]) refuseLocales(kind.prototype, 'toLocaleString');
  for (const name of ['toLocaleDateString', 'toLocaleTimeString']) refuseLocales(Date.prototype, name);
  String.prototype.localeCompare = function localeCompare(other) {
    if (this === undefined || this === null) throw new TypeError(`localeCompare is called on ${this}`);
    return compareTexts(String(this), String(other));
  };
  // English has the default order and the default cases of Unicode.
  for (const name of ['localeCompare', 'toLocaleLowerCase', 'toLocaleUpperCase']) {
    refuseLocales(String.prototype, name, (locale) => /^en\b/.test(locale));
  }
}
