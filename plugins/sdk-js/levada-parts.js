// Finds the parts of a record that a function reads, in the text of that function. The broker must know them before the first call, and
// each further part costs time for each record.
//
// The answer is certain for `({ key }) => …` and `(record) => record.key`. A function that passes its record on is *open*. Then the
// answer is a guess from the whole script, and the SDK gives its records getters for the other parts, so that none is silently missing.

const NAMES = 'key|value|headers|timestamp|topic|partition|offset|text|keyBytes|valueBytes';
// A comment after code stays, because it may be a part of a text or a pattern.
const COMMENT_LINE = /^\s*\/\/.*/gm;
const FIRST_PARAMETER = /^(?=[\w$]+\s*=>)|^[^(]*\(/;
const TOKEN = /\/\/.*|\/\*[^]*?\*\/|'(?:\\.|[^\\'])*'|"(?:\\.|[^\\"])*"|[\w$]+|\S/g;
const MEMBER = /^\s*\??\.\s*([\w$]+)/;
// What stands before and after a value whose content is not read.
const [TEST_BEFORE, TEST_AFTER] = [/!\s*$/, /^\s*(?:&&|[=!]=|\?(?![?.]))/];
// What stands before a record that is used as a whole. A copy in a list is an emitted record, which gets the other parts anyway.
const WHOLE_BEFORE = /(?:(?<!\[\s*\{\s*)\.\.\.|\bvalue\s*:|\b(?:stringify|keys|values|entries)\()\s*$/;
const ALL_PARTS = ['key', 'value', 'headers', 'timestamp', 'topic'];
const GUESS = new RegExp(String.raw`(?<!\bvalue\??)\.(${NAMES})\b|[{,]\s*(${NAMES})\s*(?=[,}=]|:\s*[\w$]+\s*[,}=])`, 'g');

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

// Returns the `names` that a function certainly reads of its parameter at `index`, or of the `member` of that parameter. If the function
// `isOpen`, `guesses` has further names. `isCopied` says that it copies the record, which leaves out getters.
export function findReads(reader, index = 0, member = undefined) {
  const reads = { names: new Set(), guesses: [], isOpen: false, isCopied: false };
  if (typeof reader !== 'function') return reads;
  const source = String(reader).replace(COMMENT_LINE, '');
  const start = FIRST_PARAMETER.exec(source)?.[0].length;
  const parameters = start === undefined ? undefined : splitList(tokensOf(source.slice(start)));
  const isKnown = parameters?.slice(0, index + 1).every(([first]) => first !== '.') && !/\barguments\b|\[native code\]/.test(source);
  if (!isKnown) reads.isOpen = true;
  else if (parameters[index]) readBinding(parameters[index], member, source, reads);
  if (reads.isOpen) {
    const text = script.text?.replace(COMMENT_LINE, '') ?? source;
    reads.guesses.push(...Array.from(text.matchAll(GUESS), ([, read, bound]) => read ?? bound));
  }
  return reads;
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
    if (!/^[\w$]+$/.test(name)) Object.assign(reads, { isOpen: true, isCopied: true });
    else if (member === undefined) reads.names.add(name);
    else if (name === member) readBinding(colon === ':' ? target : [name], undefined, source, reads);
  }
}

function readVariable(variable, member, source, reads) {
  const uses = new RegExp(String.raw`(?<![\w$]|[^.]\.)${variable.replaceAll('$', '\\$')}(?![\w$])`, 'g');
  // The declaration is one of these.
  let otherUses = 0;
  for (const { index } of source.matchAll(uses)) {
    const before = source.slice(Math.max(0, index - 40), index);
    let after = source.slice(index + variable.length, index + variable.length + 200);
    let found = MEMBER.exec(after);
    if (found && member !== undefined) {
      if (found[1] !== member) continue;
      after = after.slice(found[0].length);
      found = MEMBER.exec(after);
    }
    const isIndexed = /^\s*(?:\?\.)?\s*\[/.test(after);
    const isTested = TEST_BEFORE.test(before) || TEST_AFTER.test(after) || (/\bif\s*\($/.test(before) && after.startsWith(')'));
    if (found) reads.names.add(found[1]);
    else if (isIndexed || !isTested) otherUses++;
    const isWhole = !found && !isTested && otherUses > 1 && WHOLE_BEFORE.test(before);
    if (isIndexed || isWhole) reads.guesses.push(...ALL_PARTS);
    if (isWhole || (!found && before.endsWith('...'))) reads.isCopied = true;
  }
  if (otherUses > 1) reads.isOpen = true;
}
