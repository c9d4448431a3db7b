// Changes JSON as text. All parts that a change does not name keep their digits.

import { nameOfSegment, readFields, tokenize, type JsonField } from './json';

/**
 * Puts JSON text at a pointer, and creates the objects on the way. `undefined` removes the field or element.
 * In an array, `-` appends.
 */
export function setAt(text: string, pointer: string, value: string | undefined): string {
  const [, segment = '', ...deeper] = pointer.split('/');
  const name = nameOfSegment(segment);
  const fields = readFields(text);
  const index = fields.findLastIndex((field) => field.name === name);
  if (index < 0 && value === undefined) return text;
  const child = fields[index]?.text ?? (/^(-|\d+)$/.test(deeper[0] ?? '') ? '[]' : '{}');
  const changed = deeper.length > 0 ? setAt(child, `/${deeper.join('/')}`, value) : value;
  if (changed === undefined) fields.splice(index, 1);
  else fields[index < 0 ? fields.length : index] = { name, text: changed };
  return text.trimStart().startsWith('[')
    ? `[${fields.map((field) => field.text).join(',')}]`
    : objectOf(fields);
}

export function objectOf(fields: JsonField[]): string {
  return `{${fields.map(({ name, text }) => `${JSON.stringify(name)}:${text}`).join(',')}}`;
}

/** Removes the white space between the tokens of JSON text. */
export function compactJson(text: string): string {
  return Array.from(tokenize(text), (token) => token.text).join('');
}
