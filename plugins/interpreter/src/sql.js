// Functions of SQL. `FunctionDeclaration::module_text` in runtime/sql writes their scripts:
//
//     sqlFunction({"name":"f","isStrict":false,"returns":"INT"}, function (a, b) {BODY
//     });

import { failure } from '../../sdk-js/levada.js';
import { warn } from '../../sdk-js/levada-parts.js';
import { checkedText, Misfit, Reason, resultJson, Written, within } from '../../sdk-js/levada-values.js';
import { evaluate } from './syntax.js';

/**
 * @typedef {string | { item: Type } | { fields: [string, Type][] }} Type a simple one, an ARRAY or a MAP, or a STRUCT
 * @typedef {{ name: string, isStrict: boolean, returns: Type }} Declaration
 */

const DAY_MS = 86_400_000;
const BODY = /^sqlFunction\(.*?, function \([^)]*\) \{([^]*)\n\}\);\n$/;
const DECLARED = /\b(?:function|const|let|var)\s+([\w$]+)/g;
const ASSIGNED = /(?<![\w$.]|\b(?:const|let|var)\s+)[A-Za-z_$][\w$]*(?=\s*=(?![=>])|\s+(?:in|of)\s)/g;
const DEFAULT_EXPORT = '$default';
const ROUNDED = 'returned a Number above 2^53, so its last digits may be wrong; compute with BigInts, as in BigInt(a) * 1000n';

/**
 * The body of such a script is not strict, as in other databases.
 * @param {string} text
 */
export function isSqlFunction(text) {
  return text.startsWith('sqlFunction(');
}

/**
 * Returns the transform of a function. A record has one argument as its value, and several as an array.
 * @param {Declaration} declaration
 * @param {(...values: unknown[]) => unknown} wrapper
 * @param {string} text of the script
 * @param {Record<string, unknown>} sdk
 */
export function sqlTransform({ name = 'the function', isStrict, returns = 'JSON' }, wrapper, text, sdk) {
  const body = BODY.exec(text)?.[1];
  const compute = body === undefined || hasReturn(String(wrapper)) ? wrapper : definedFunction(name, body, sdk) ?? wrapper;
  const count = wrapper.length;
  // An assignment without a declaration makes a global variable, which must not reach the next row.
  const undeclared = [...new Set(body?.match(ASSIGNED))].filter((variable) => !(variable in globalThis));
  const mayRound = /BIGINT|DECIMAL/.test(JSON.stringify(returns));
  return ({ value = null }) => {
    try {
      if (isStrict && (count > 1 ? value.includes(null) : value === null)) return 'drop';
      const result = count > 1 ? compute(...value) : count === 1 ? compute(value) : compute();
      if (result === undefined) throw new Misfit(result, 'for NULL, return null, as in `return x ?? null`');
      if (mayRound && !areExact(result, returns, value)) warn(failure(`${name} ${ROUNDED}`, compute));
      return result === null ? 'drop' : new Written(`{"emit":[{"value":${resultJson(inType(result, returns), 'result')}}]}`);
    } catch (error) {
      throw new Reason(failure(error instanceof Misfit ? error.describe(name) : error, compute));
    } finally {
      for (let at = 0; at < undeclared.length; at++) delete globalThis[undeclared[at]];
    }
  };
}

/**
 * Whether a function has a `return` of its own. Only that is an error in the code of an `eval`.
 * @param {string} source
 */
function hasReturn(source) {
  try {
    new Function('code', 'eval(code)')(`throw null; ${source.slice(source.indexOf('{'))}`);
  } catch (error) {
    return error !== null;
  }
}

/**
 * Runs a body that defines its function, and returns that. Returns undefined for a body that only throws.
 * @param {string} name
 * @param {string} body
 * @param {Record<string, unknown>} sdk
 */
function definedFunction(name, body, sdk) {
  const code = body.replace(/\bexport\s+default\b/, `var ${DEFAULT_EXPORT} =`);
  const declared = Array.from(code.matchAll(DECLARED), ([, variable]) => variable);
  const own = declared.find((variable) => variable === DEFAULT_EXPORT || variable.toLowerCase() === name.toLowerCase());
  if (own === undefined && declared.length === 0 && /\bthrow\b/.test(body)) return undefined;
  // Any other body must not run here, without its arguments.
  const word = RegExp.escape(own ?? '');
  const definition = new RegExp(String.raw`function\s+${word}\b|${word}\s*=[^;]*?(?:function|=>)`);
  const isFunction = own === DEFAULT_EXPORT || (own && definition.test(code));
  const defined = isFunction && evaluate(`${code}\n;return ${own}`, sdk, { isStrict: false });
  if (typeof defined === 'function') return defined;
  throw `the body returns nothing: write \`return …\`, or define a function with the name ${name} (script.js:1)`;
}

/**
 * Whether a result has no Number that JavaScript may have rounded, where its type promises all digits. An argument is exact.
 * @param {any} value
 * @param {Type} type
 * @param {unknown} argument or the list of all
 * @returns {boolean}
 */
function areExact(value, type, argument) {
  if (typeof value === 'number') {
    return Math.abs(value) <= Number.MAX_SAFE_INTEGER || !/^(?:BIGINT|DECIMAL)/.test(type) || [argument].flat(2).includes(value);
  }
  if (typeof value !== 'object' || value === null || typeof type === 'string') return true;
  return Object.entries(value).every(([name, item]) => areExact(item, innerType(type, name), argument));
}

/**
 * @param {Exclude<Type, string>} type
 * @param {string | number} name of a member, or the index of an item
 * @returns {Type}
 */
function innerType(type, name) {
  return type.item ?? type.fields.find(([field]) => field.toLowerCase() === String(name).toLowerCase())?.[1] ?? 'JSON';
}

/**
 * Gives each Date and Uint8Array of a result the form that its declared type has in JSON.
 * @param {unknown} value
 * @param {Type} type
 * @returns {unknown}
 */
function inType(value, type) {
  if (typeof value === 'string') return type === 'JSON' ? value : checkedText(value, '');
  if (typeof value !== 'object' || value === null || type === 'JSON') return value;
  if (value instanceof Uint8Array && type === 'BYTES') return value.toBase64();
  if (value instanceof Date) return inTimeType(value, type);
  if (typeof type === 'string') return value;
  const isList = Array.isArray(value) || (ArrayBuffer.isView(value) && type.item !== undefined);
  // `resultJson` decides about other classes.
  if (!isList && (Object.prototype.toString.call(value) !== '[object Object]' || value.toJSON || Symbol.iterator in value)) return value;
  const copy = isList ? Array.from(value) : { ...value };
  for (const name of isList ? copy.keys() : Object.keys(copy)) {
    try {
      copy[name] = inType(copy[name], innerType(type, name));
    } catch (error) {
      throw within(error, name);
    }
  }
  return copy;
}

/**
 * @param {Date} date
 * @param {Type} type
 */
function inTimeType(date, type) {
  const time = date.getTime();
  if (Number.isNaN(time) || type === 'TIMESTAMP' || type === 'STRING') return date;
  const days = Math.floor(time / DAY_MS);
  if (type === 'DATE') return days;
  if (type === 'TIME') return time - days * DAY_MS;
  throw new Misfit(date, 'declare the result as TIMESTAMP, DATE or TIME, or return its getTime()');
}
