// Runs the text of an ES module. A built component of QuickJS has only `eval`, so the text becomes the body of a function: its imports
// become parameters, and its exports plain statements. Each line keeps its number.

// As in a project of `levada module new`, or as a package.
const SDK_NAME = /^levada$|(^|\/)levada\.js$/;
const COMMENT = /\/\/.*|\/\*[^]*?\*\//g;
const NAMES = String.raw`\{[^{}]*\}`;
const BINDINGS = String.raw`(?:[\w$]+\s*,\s*)?(?:${NAMES}|\*(?:\s*as\s+[\w$]+)?|[\w$]+)`;
const FORMS = [
  String.raw`(?:import\s*\(?|(?:import|export)\b\s*(?<bindings>${BINDINGS})\s*from)\s*['"](?<source>[^'"\n]*)['"]`,
  String.raw`export\s*${NAMES}`,
  String.raw`export\s+(?:default\s+)?(?=(?:const|let|var)\b|(?:class|function|async\s+function)[\s*]+[\w$])`,
  String.raw`export\s+(?<value>default)\b`,
];
const STATEMENT = new RegExp(FORMS.join('|'), 'y');
const KEYWORD = /(?<![\w$.])(?:import|export)\b/g;
const globalEval = eval;

// QuickJS keeps only ten calls of a stack, and the SDK adds its own.
Error.stackTraceLimit = 64;

/**
 * @param {string} text
 * @param {Record<string, unknown>} sdk what the text can use, with or without an import
 * @param {{ isStrict: boolean }} mode
 * @returns {unknown} what the text returns
 */
export function evaluate(text, sdk, { isStrict }) {
  let code = text.replace(/\r\n?/g, '\n').replace(/^#!/, '//');
  // The parser notices a missing bracket only after the text.
  const lastLine = countLines(code.trimEnd());
  globalThis.levadaPlace = (file, line) => file === '<input>' && placeOf(Math.min(line, lastLine));
  const scope = { ...sdk, require: (source) => resolve(source, sdk) };
  for (const { index } of code.matchAll(KEYWORD)) {
    STATEMENT.lastIndex = index;
    const found = STATEMENT.exec(code);
    const before = code.slice(0, index);
    if (!found || !endsInCode(before)) continue;
    const { bindings = '{}', source, value } = found.groups;
    try {
      if (source !== undefined) Object.assign(scope, bind(bindings, resolve(source, sdk)));
    } catch (error) {
      throw `${error.message} (${placeOf(countLines(before))})`;
    }
    // Of the same length, so that the later keywords stay in their places.
    const start = value ? ';0,' : ';';
    code = before + start + found[0].slice(start.length).replace(/./g, ' ') + code.slice(index + found[0].length);
  }
  const run = compile(Object.keys(scope), `${isStrict ? "'use strict';" : ''} ${code}`);
  return run(...Object.values(scope))();
}

/**
 * Returns a function that takes the values of the names, and returns a function with this body.
 * @param {string[]} names
 * @param {string} body
 */
function compile(names, body) {
  try {
    return globalEval(`(${names}) => function () { ${body}\n}`);
  } catch (error) {
    // Outside of an async function, the parser takes `await` for a variable, and rejects what follows it.
    const usesAwait = isValid(`(${names}) => async function () { ${body}\n}`);
    if (usesAwait) error.message = 'a script cannot use await; compute the value without a promise';
    throw error;
  }
}

/** @param {string} expression a function, which is not called */
function isValid(expression) {
  try {
    globalEval(expression);
    return true;
  } catch {
    return false;
  }
}

/**
 * Whether a text ends outside of strings, comments and patterns. Only there does the parser reject this character.
 * @param {string} text
 */
function endsInCode(text) {
  try {
    globalEval(`() => { ${text}§`);
    return false;
  } catch (error) {
    return error.message === 'unexpected character';
  }
}

/**
 * @param {string} source what is imported
 * @param {Record<string, unknown>} sdk
 */
function resolve(source, sdk) {
  if (SDK_NAME.test(source)) return sdk;
  throw new Error(
    `a script imports only 'levada', not '${source}'; for packages or more files, create a project with \`levada module new NAME --world WORLD --lang js\``,
  );
}

/**
 * Returns the values of an import by their local names.
 * @param {string} bindings such as `{ log, filter as made }` or `* as levada`
 * @param {Record<string, unknown>} sdk
 */
function bind(bindings, sdk) {
  const [whole, list = ''] = bindings.replace(COMMENT, '').split(/[{}]/);
  const values = {};
  for (const name of whole.replace(/\*\s*as/, '').match(/[\w$]+/g) ?? []) values[name] = sdk;
  for (const item of list.split(',').filter((item) => item.trim())) {
    const [name, local = name] = item.trim().split(/\s+as\s+/);
    if (!Object.hasOwn(sdk, name)) throw new Error(`'levada' has no export ${name}`);
    values[local] = sdk[name];
  }
  return values;
}

/** @param {string} text */
function countLines(text) {
  return text.split('\n').length;
}

/** @param {number} line */
function placeOf(line) {
  return `script.js:${line}`;
}
