// Reads JSON as text. A payload never becomes a JavaScript value, so digits, order and repeated keys stay as stored.
// Nothing here recurses, and all functions accept text that is cut off.

export interface Token {
  kind: 'open' | 'close' | 'comma' | 'colon' | 'string' | 'literal';
  text: string;
  start: number;
}

/** A field of an object, or an element of an array with its index as name. `text` is its JSON text. */
export interface JsonField {
  name: string;
  text: string;
}

const PUNCTUATION: Record<string, Token['kind']> = {
  '{': 'open',
  '[': 'open',
  '}': 'close',
  ']': 'close',
  ',': 'comma',
  ':': 'colon',
};
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
const INDENT_MAX = 16;

export function* tokenize(text: string): Generator<Token> {
  const next = /[{}[\],:"]|[^\s{}[\],:"]+/g;
  for (let match = next.exec(text); match; match = next.exec(text)) {
    const start = match.index;
    if (match[0] === '"') {
      next.lastIndex = findStringEnd(text, start);
      yield { kind: 'string', text: text.slice(start, next.lastIndex), start };
    } else {
      yield { kind: PUNCTUATION[text.charAt(start)] ?? 'literal', text: match[0], start };
    }
  }
}

/** Why the text is not JSON, or `undefined` if it is. */
export function jsonError(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** The direct children of an object or array; none for other text. */
export function readFields(text: string): JsonField[] {
  const fields: JsonField[] = [];
  let depth = 0;
  let name: string | undefined;
  let start = 0;
  for (const token of tokenize(text)) {
    if (depth === 0) {
      if (token.kind !== 'open' || start > 0) break;
      start = token.start + 1;
    } else if (depth === 1 && ['colon', 'comma', 'close'].includes(token.kind)) {
      const part = text.slice(start, token.start).trim();
      if (token.kind !== 'colon' && part) fields.push({ name: name ?? String(fields.length), text: part });
      name = token.kind === 'colon' ? unquote(part) : undefined;
      start = token.start + 1;
    }
    if (token.kind === 'open') depth += 1;
    if (token.kind === 'close') depth -= 1;
  }
  return fields;
}

/** The JSON text at a pointer (RFC 6901). Of repeated keys, the last one counts. */
export function textAt(text: string, pointer: string): string | undefined {
  let found: string | undefined = text;
  for (const name of pointer.split('/').slice(1).map(nameOfSegment)) {
    found = readFields(found ?? '').findLast((field) => field.name === name)?.text;
  }
  return found;
}

/** The JSON pointer to a field of an object. */
export function pointerTo(name: string): string {
  return `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`;
}

export function nameOfSegment(segment: string): string {
  return segment.replaceAll('~1', '/').replaceAll('~0', '~');
}

/** The content of a JSON string; any other text unchanged. */
export function unquote(text: string): string {
  if (!text.startsWith('"')) return text;
  try {
    return JSON.parse(text) as string;
  } catch {
    return text;
  }
}

/** Indents JSON text with one field on each line. Its tokens stay unchanged. */
export function indentJson(text: string): string {
  let result = '';
  let depth = 0;
  let previous: Token['kind'] | undefined;
  for (const { kind, text: token } of tokenize(text)) {
    if (kind === 'close') depth = Math.max(0, depth - 1);
    const breaks = previous === 'comma' || (previous === 'open') !== (kind === 'close');
    if (breaks && depth < INDENT_MAX) result += `\n${'  '.repeat(depth)}`;
    result += kind === 'colon' ? ': ' : token;
    if (kind === 'open') depth += 1;
    previous = kind;
  }
  return result;
}

export function isNumber(text: string): boolean {
  return NUMBER.test(text);
}

/** Compares two JSON numbers exactly, whatever their size: negative if `a` is smaller. */
export function compareNumbers(a: string, b: string): number {
  const left = splitNumber(a);
  const right = splitNumber(b);
  if (left.sign !== right.sign || left.sign === 0) return left.sign - right.sign;
  if (left.exponent !== right.exponent) return left.exponent < right.exponent ? -left.sign : left.sign;
  if (left.digits === right.digits) return 0;
  return left.digits < right.digits ? -left.sign : left.sign;
}

/** Splits a number into the form sign × 0.digits × 10^exponent. */
function splitNumber(text: string) {
  const [, minus, whole = '', fraction = '', exponent = '0'] = NUMBER.exec(text) ?? [];
  const digits = (whole + fraction).replace(/^0+/, '');
  let end = digits.length;
  while (digits[end - 1] === '0') end -= 1;
  return {
    sign: digits ? (minus ? -1 : 1) : 0,
    exponent: BigInt(exponent) + BigInt(digits.length - fraction.length),
    digits: digits.slice(0, end),
  };
}

function findStringEnd(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at += 1) {
    if (text[at] === '\\') at += 1;
    else if (text[at] === '"') return at + 1;
  }
  return text.length;
}
