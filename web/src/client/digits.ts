// Finds the numbers of a result that `JSON.parse` changes, such as the BIGINT 1234567890123456789.

import type { components } from '../../generated/schema';

type SqlLine = components['schemas']['SqlLine'];

/** Matches numbers that may be rounded. JavaScript preserves every number of up to 15 digits. */
const MANY_DIGITS = /[\d.]{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Returns a warning for each column with a rounded number. `text` is a frame, and `lines` are its parsed
 * lines.
 */
export function warningsOfRounding(text: string, lines: SqlLine[]): string[] {
  if (!MANY_DIGITS.test(text)) return [];
  const marked = text.replace(STRING_OR_NUMBER, (token) => (isRounded(token) ? 'null' : token));
  if (marked === text) return [];
  const markedLines = (JSON.parse(marked) as { lines: SqlLine[] }).lines;
  const columns = lines.flatMap(({ row }, index) => {
    const markedRow = markedLines[index]?.row as Record<string, unknown>;
    return Object.entries(row ?? {})
      .filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(markedRow[name]))
      .map(([name]) => name);
  });
  return [...new Set(columns)].map(
    (name) =>
      `the column ${name} has a number with too many digits for JavaScript, and is rounded: select it with ` +
      'CAST(… AS STRING) to keep all digits, or with CAST(… AS DOUBLE) to accept the rounding',
  );
}

function isRounded(token: string): boolean {
  return !token.startsWith('"') && digitsOf(token) !== digitsOf(String(Number(token)));
}

/** The significant digits of a number: no sign, decimal point, exponent, or leading and trailing zeros. */
function digitsOf(number: string): string {
  return number.replace(/e.*|[-.]/gi, '').replace(/^0+|0+$/g, '');
}
