// What the page needs to know about SQL text: its words, its last statement, its sources, and the position of
// an error. Only the broker parses it.

import type { Schemas } from '../../api/client';

/** A range of a string, in UTF-16 code units. */
export interface Range {
  from: number;
  to: number;
}

export interface Token extends Range {
  kind: 'comment' | 'string' | 'quoted' | 'word' | 'symbol';
  text: string;
}

/** The reserved words, which must be quoted to be used as names. */
export const RESERVED = (
  'AND ARRAY AS BETWEEN CASE DISTINCT ELSE EMIT FALSE FROM GROUP HAVING IN IS JOIN LIKE LIMIT NOT NULL ON OR ORDER ' +
  'PARTITION SELECT THEN TRUE WHEN WHERE WINDOW'
).split(' ');

const TOKEN =
  /(?<comment>(?:--|#)[^\n]*|\/\*[^]*?(?:\*\/|$))|(?<string>(?:'[^']*'?)+|(?<quote>\$\w*\$)[^]*?(?:\k<quote>|$))|(?<quoted>(?:"[^"]*"?)+|(?:`[^`]*`?)+)|(?<word>[\p{L}\p{N}_]+)|\S/gu;
/** Matches the PostgreSQL operators that begin with `#`. After a value, they do not start a comment. */
const HASH_OPERATOR = /^#(?:>>?|-|=)(?![#>=-])/;
const KINDS = ['comment', 'string', 'quoted', 'word'] as const;
const NO_ALIASES = [
  ...RESERVED,
  ...'CROSS EXCEPT FULL GRACE INNER INTERSECT LEFT OFFSET QUALIFY RIGHT UNION USING WITHIN'.split(' '),
];

export function scan(text: string): Token[] {
  const pattern = new RegExp(TOKEN);
  const tokens: Token[] = [];
  let followsValue = false;
  // The last few symbols in a row. After `->` and `.`, no word is reserved.
  let symbols = '';
  for (let match = pattern.exec(text); match; match = pattern.exec(text)) {
    const { 0: found, index: from, groups } = match;
    const operator: string | undefined = followsValue ? HASH_OPERATOR.exec(found)?.[0] : undefined;
    const kind: Token['kind'] = operator ? 'symbol' : (KINDS.find((kind) => groups?.[kind]) ?? 'symbol');
    const token: Token = { kind, text: operator ?? found, from, to: from + (operator ?? found).length };
    tokens.push(token);
    pattern.lastIndex = token.to;
    if (kind === 'comment') continue;
    followsValue = canEndValue(token) || (kind === 'word' && /(->>?|\.)$/.test(symbols));
    symbols = kind === 'symbol' ? symbols.slice(-2) + token.text : '';
  }
  return tokens;
}

function canEndValue({ kind, text }: Token): boolean {
  if (kind === 'symbol') return [')', ']', '?'].includes(text);
  return !RESERVED.includes(text.toUpperCase()) || /^(null|true|false)$/i.test(text);
}

/** The tokens of each statement, without comments and semicolons. */
export function splitStatements(tokens: Token[]): Token[][] {
  const statements: Token[][] = [[]];
  for (const token of tokens) {
    if (token.text === ';') statements.push([]);
    else if (token.kind !== 'comment') statements.at(-1)?.push(token);
  }
  return statements.filter((statement) => statement.length > 0);
}

/** Finds the last statement of a text. `words` are its keywords and plain names, in upper case. */
export function lastStatement(text: string): { from: number; text: string; words: string[] } {
  const tokens = splitStatements(scan(text)).at(-1) ?? [];
  const from = tokens[0]?.from ?? 0;
  const words = tokens.filter(({ kind }) => kind === 'word').map(({ text }) => text.toUpperCase());
  return { from, text: text.slice(from, tokens.at(-1)?.to ?? 0), words };
}

export function isQuery({ words }: { words: string[] }): boolean {
  return ['SELECT', 'WITH', 'LIVE'].includes(words[0] ?? '');
}

/** Removes a leading `LIVE` from a query. The text must begin with the query's first word. */
export function withoutLive(query: string): string {
  return query.replace(/^live\b\s*/i, '');
}

/** The names after FROM and JOIN. A source without an alias has its name as alias. */
export function sourcesOf(statement: Token[]): { name: string; alias: string }[] {
  return statement.flatMap((token, index) => {
    const [source, second, third] = statement.slice(index + 1, index + 4);
    const name = /^(from|join)$/i.test(token.text) ? nameOf(source) : undefined;
    if (name === undefined) return [];
    const next = second?.text.toUpperCase() ?? '';
    const alias = next === 'AS' ? nameOf(third) : NO_ALIASES.includes(next) ? undefined : nameOf(second);
    return { name, alias: alias ?? name };
  });
}

export function nameOf(token?: Token): string | undefined {
  if (token?.kind === 'word') return token.text;
  if (token?.kind !== 'quoted') return undefined;
  const quote = token.text.charAt(0);
  return token.text.slice(1, -1).replaceAll(quote + quote, quote);
}

/** A name as SQL text, with quotes only if it needs them. */
export function quoteName(name: string): string {
  const isPlain = /^[\p{L}_][\p{L}\p{N}_]*$/u.test(name) && !RESERVED.includes(name.toUpperCase());
  return isPlain ? name : `"${name.replaceAll('"', '""')}"`;
}

export function selectAll(name: string): string {
  return `SELECT *\nFROM ${quoteName(name)}\nLIMIT 100;`;
}

/** The part of a text that a problem names. The broker counts code points. */
export function rangeOf(text: string, problem?: Partial<Schemas['Problem']>): Range | undefined {
  if (!problem?.line || !problem.column) return undefined;
  const earlier = text.split('\n').slice(0, problem.line - 1);
  const lineStart = earlier.reduce((start, line) => start + line.length + 1, 0);
  const from = advance(text, lineStart, problem.column - 1);
  return { from, to: advance(text, from, problem.length ?? 0) };
}

/**
 * Splits a text into the statement in `range` and the statements after it, if there are any. The latter keep
 * the last `SET` before them. All else becomes spaces, so that an error has the same line and column as in
 * the whole text.
 */
export function divideAt(text: string, range: Range): { statement: string; rest: string | undefined } {
  const statement = blank(text.slice(0, range.from)) + text.slice(range.from, range.to);
  const next = splitStatements(scan(text.slice(range.to)))[0]?.[0];
  if (!next) return { statement, rest: undefined };
  const earlier = splitStatements(scan(text.slice(0, range.from)));
  const set = earlier.findLast(([first]) => first?.text.toUpperCase() === 'SET') ?? [];
  const from = set[0]?.from ?? 0;
  const to = set.length > 0 ? text.indexOf(';', set.at(-1)?.to) + 1 : 0;
  const start = range.to + next.from;
  const rest =
    blank(text.slice(0, from)) + text.slice(from, to) + blank(text.slice(to, start)) + text.slice(start);
  return { statement, rest };
}

function blank(text: string): string {
  return text.replace(/[^\n]/gu, ' ');
}

function advance(text: string, from: number, codePoints: number): number {
  return from + [...text.slice(from, from + 2 * codePoints)].slice(0, codePoints).join('').length;
}
