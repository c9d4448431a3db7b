// Finds the parts of a record that a function reads, in the text of that function. The broker must know them before the first call, and
// each further part costs time for each record. This file also has what the other files of the SDK share.
//
// The answer is a proof for `({ key }) => …` and `(record) => record.key`. Any other function is *open*, and gets all parts.

// A comment after code stays, because it may be a part of a text or a pattern. So does a line that may be a part of a template.
const COMMENT_LINE = /^\s*\/\/(?!.*\$\{).*/gm;
const FIRST_PARAMETER = /^(?=[\w$]+\s*=>)|^[^(]*\(/;
const TOKEN = /\/\/.*|\/\*[^]*?\*\/|'(?:\\.|[^\\'])*'|"(?:\\.|[^\\"])*"|[\w$]+|\S/g;
const MEMBER = /^\s*\??\.\s*([\w$]+)/;
// What stands before and after a value whose content is not read.
const [TEST_BEFORE, TEST_AFTER] = [/!\s*$/, /^\s*(?:&&|[=!]=|\?(?![?.]))/];
// The same for `const { key, value: order } = record;`.
const [PATTERN_BEFORE, PATTERN_AFTER] = [/\b(?:const|let|var)\s*\{([\w$\s,:]*)\}\s*=\s*$/, /^\s*(?:;|\n\s*[A-Za-z])/];
// What stands before a record that is copied. A copy in a list is an emitted record, which gets the other parts anyway.
const COPY_BEFORE = /(?:(?<!\[\s*\{\s*)\.\.\.|[{,]\s*[\w$]+\s*:|\{|\b(?:stringify|keys|values|entries)\()\s*$/;
// In `bareCode`: what stands before a list of headers that becomes a map, and after it if an entry is compared with a text.
const [MAP_BEFORE, COMPARISON_AFTER] = [/\b(?:Map|fromEntries)\($/, /^\)(?:\.get\([^()]*\)|\.[\w$]+|\[''\])[=!]==''/];

// The interpreter sets these. A built module has only the text of its functions. `exceptions` is a list if the broker takes the
// exceptions of single records: see interpreter.wit.
export const script = { text: undefined, hasSymbols: false, exceptions: undefined };

// The warnings that wait for the module's log. The broker drops the lines of a call that it repeats, so they wait for one that succeeds.
export const warnings = [];
const warned = new Set();

/**
 * Warns the author of the module, once in each instance.
 * @param {string} message
 */
export function warn(message) {
  if (!warned.has(message)) warnings.push(message);
  warned.add(message);
}

// The keys and the values of headers that are not UTF-8, each with its bytes if they are known.
export const binaryParts = new WeakMap();

// Returns the `names` that a function reads of its parameter at `index`, or of the `member` of that parameter. If the function `isOpen`,
// it may read others too. `isCopied` says that it certainly uses the record as a whole.
export function findReads(reader, index = 0, member = undefined) {
  const reads = { names: new Set(), isOpen: false, isCopied: false };
  if (typeof reader !== 'function') return reads;
  const source = String(reader).replace(COMMENT_LINE, '');
  const start = FIRST_PARAMETER.exec(source)?.[0].length;
  const parameters = start === undefined ? undefined : splitList(tokensOf(source.slice(start)));
  const hasHiddenUses = /\b(?:arguments|eval)\b|\[native code\]/.test(source);
  const isKnown = parameters?.slice(0, index + 1).every(([first]) => first !== '.') && !hasHiddenUses;
  if (!isKnown) reads.isOpen = true;
  else if (parameters[index]) readBinding(parameters[index], member, source, reads);
  // A method, such as `hasOwnProperty`, gets the whole record.
  if ([...reads.names].some((name) => name in Object.prototype)) reads.isOpen = true;
  return reads;
}

/**
 * Whether an open function, or another one in its script, seems to read a member of a record.
 * @param {Function} reader
 * @param {string} name
 * @returns {boolean}
 */
export function mentions(reader, name) {
  const read = new RegExp(String.raw`(?<!\bvalue\??)\.${name}\b|[{,]\s*${name}\s*(?=[,}=]|:\s*[\w$]+\s*[,}=])`);
  return read.test((script.text ?? String(reader)).replace(COMMENT_LINE, ''));
}

/**
 * Returns what a function does wrong with the list of headers in the `member` of its record. It finds only mistakes that are certain,
 * so it gives up if that name may also stand for something else.
 * @param {Function} reader
 * @param {{ names: Set<string>, isOpen: boolean }} reads
 * @param {'headers' | 'textHeaders'} member
 * @param {'text' | 'bytes'} form of the values
 * @returns {string | undefined}
 */
export function findHeaderMistake(reader, { names, isOpen }, member, form) {
  if (isOpen || !names.has(member)) return undefined;
  const code = bareCode(reader);
  const uses = [...code.matchAll(new RegExp(String.raw`(?<![\w$.])((?:[\w$]+\.)*)${member}(?![\w$])`, 'g'))];
  if (new Set(uses.map(([, owner]) => owner)).size !== 1) return undefined;
  let mistake;
  // The first use of a variable is its declaration.
  for (const { 0: use, index } of uses.slice(uses[0][1] ? 0 : 1)) {
    const after = code.slice(index + use.length);
    const name = MEMBER.exec(after)?.[1];
    if (MAP_BEFORE.test(code.slice(0, index))) {
      if (form === 'bytes' && COMPARISON_AFTER.test(after)) mistake ??= 'the values of headers are bytes, so they never equal a string';
    } else if (after.startsWith("['']") || (name && !(name in []))) {
      mistake ??= `${member} is a list of [name, value], so it has no ${name ? `member ${name}` : 'named members'}`;
    } else if (!/^[.[]/.test(after)) {
      return undefined;
    }
  }
  return mistake;
}

/**
 * Returns the text of a function without comments, optional spaces, the content of texts, and the `?` of optional chains.
 * @param {Function} reader
 */
function bareCode(reader) {
  const source = String(reader).replace(/`[^`]*`/g, (template) => template.match(/\$\{[^}]*\}/g)?.join() ?? "''");
  const tokens = [...tokensOf(source)].map((token) => (/^['"]./.test(token) ? "''" : token));
  return tokens.join(' ').replace(/ ?([^\w$ ]) ?/g, '$1').replaceAll('?.[', '[').replaceAll('?.', '.');
}

function* tokensOf(text) {
  for (const [token] of text.matchAll(TOKEN)) if (!/^\/[/*]/.test(token)) yield token;
}

// Returns the tokens of each item, up to the bracket or the arrow that ends the list. Undefined if the list may have a template or a
// regular expression, whose brackets could mislead.
function splitList(tokens) {
  const items = [[]];
  let depth = 0;
  for (const token of tokens) {
    if (token === '`' || token === '/') return undefined;
    if ('([{'.includes(token)) depth++;
    if (')]}'.includes(token) && depth-- === 0) break;
    if (token === '>' && depth === 0 && items.length === 1 && items[0].length === 2) return [[items[0][0]]];
    if (token === ',' && depth === 0) items.push([]);
    else items.at(-1).push(token);
  }
  return items.filter((item) => item.length > 0);
}

// `tokens` are a variable or a pattern, and perhaps its default.
function readBinding([first, ...tokens], member, source, reads) {
  if (first !== '{') return /^[\w$]+$/.test(first) ? readVariable(first, member, source, reads) : (reads.isOpen = true);
  for (const [name, colon, ...target] of splitList(tokens)) {
    if (name === '.') readVariable(target[1], member, source, reads);
    if (!/^[\w$]+$/.test(name)) reads.isOpen = true;
    else if (member === undefined) reads.names.add(name);
    else if (name === member) readBinding(colon === ':' ? target : [name], undefined, source, reads);
  }
}

function readVariable(variable, member, source, reads) {
  const uses = new RegExp(String.raw`(?<![\w$]|[^.]\.)${variable.replaceAll('$', '\\$')}(?![\w$])`, 'g');
  // The first is the declaration.
  for (const { index } of [...source.matchAll(uses)].slice(1)) {
    const before = source.slice(Math.max(0, index - 100), index);
    let after = source.slice(index + variable.length, index + variable.length + 200);
    let found = MEMBER.exec(after);
    const isRecord = member === undefined || found?.[1] === member;
    if (found && member !== undefined) {
      if (!isRecord) continue;
      after = after.slice(found[0].length);
      found = MEMBER.exec(after);
    }
    const isIndexed = /^\s*(?:\?\.)?\s*\[/.test(after);
    const isTested = TEST_BEFORE.test(before) || TEST_AFTER.test(after) || (/\bif\s*\($/.test(before) && after.startsWith(')'));
    const pattern = isRecord && PATTERN_AFTER.test(after) && PATTERN_BEFORE.exec(before)?.[1];
    if (found) {
      reads.names.add(found[1]);
    } else if (pattern) {
      for (const [, name] of pattern.matchAll(/(?:^|,)\s*([\w$]+)/g)) reads.names.add(name);
    } else if (isIndexed || !isTested) {
      reads.isOpen = true;
      if (isIndexed || COPY_BEFORE.test(before) || (/,\s*$/.test(before) && /^\s*,?\s*\}/.test(after))) reads.isCopied = true;
    }
  }
}
