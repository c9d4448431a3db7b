// The filter of the record table. A record must match every term. A module runs at the broker, all else in the page.

import { compareNumbers, isNumber, jsonError, textAt, unquote } from './json';
import { headersOf, type StoredRecord } from './payload';

export interface Filter {
  terms: string[];
  /** The module of a `module:NAME` term, and its config as JSON text. */
  module?: { reference: string; config?: string };
  matches: (record: StoredRecord) => boolean;
  /** What is wrong with a term. */
  error?: string;
}

export const AND = ' AND ';

const COMPARISON = /^(\/.*?)\s*(>=|<=|!=|==?|>|<|~)\s*(.*)$/;

export function parseFilter(text = ''): Filter {
  // An AND between quotes is text: it is followed by an odd number of quotes.
  const terms = [
    ...new Set(text.split(/ AND (?=(?:[^"]*"[^"]*")*[^"]*$)/).map((term) => term.trim())),
  ].filter(Boolean);
  const tests: Filter['matches'][] = [];
  const filter: Filter = { terms, matches: (record) => tests.every((test) => test(record)) };
  for (const term of terms) {
    const [, reference, config] = /^(module:[^\s{]+)\s*(.+)?$/.exec(term) ?? [];
    if (reference && filter.module) filter.error = 'A filter can have only one module.';
    else if (config && jsonError(config))
      filter.error = `The config is not JSON. Write ${reference} {"name": 1}.`;
    else if (reference) filter.module = { reference, config };
    else if (COMPARISON.exec(term)?.[3] === '')
      filter.error = `The comparison has no value. Write ${term} 4.`;
    else tests.push(parseTerm(term));
  }
  return filter;
}

function parseTerm(term: string): Filter['matches'] {
  if (/^key[:=]/.test(term)) {
    const wanted = unquote(term.slice('key:'.length).trim());
    return ({ key }) => (term.startsWith('key=') ? key === wanted : (key?.includes(wanted) ?? false));
  }
  const [, header, headerValue] = /^header:\s*([^=]*)(?:=(.*))?$/.exec(term) ?? [];
  if (header !== undefined) {
    return (record) =>
      headersOf(record).some(
        ([name, value]) => name === header && (headerValue === undefined || value === unquote(headerValue)),
      );
  }
  const [, pointer, operator = '', operand = ''] = COMPARISON.exec(term) ?? [];
  if (pointer) return ({ value_text }) => compare(textAt(value_text ?? '', pointer), operator, operand);
  const text = unquote(term).toLowerCase();
  return (record) =>
    [record.key, record.value_text, ...headersOf(record).flat()].some(
      (part) => typeof part === 'string' && part.toLowerCase().includes(text),
    );
}

function compare(found: string | undefined, operator: string, operand: string): boolean {
  if (found === undefined) return false;
  if (operator === '~') return unquote(found).toLowerCase().includes(unquote(operand).toLowerCase());
  const order = orderOf(found, operand);
  if (operator === '!=') return order !== 0;
  return order !== undefined && operator.includes(order < 0 ? '<' : order > 0 ? '>' : '=');
}

/**
 * Compares a value with an operand; `undefined` if their types differ. An operand that is not JSON counts as
 * an unquoted string.
 */
function orderOf(found: string, operand: string): number | undefined {
  if (found === operand) return 0;
  if (isNumber(operand)) return isNumber(found) ? compareNumbers(found, operand) : undefined;
  if (!found.startsWith('"') || ['null', 'true', 'false'].includes(operand)) return undefined;
  const [left, right] = [unquote(found), unquote(operand)];
  return left < right ? -1 : Number(left > right);
}
