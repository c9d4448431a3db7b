import { expect, test } from 'vitest';
import { LANGUAGE } from '../../src/pages/sql/language';

test('the editor colours a # as a comment, but not an operator that begins with one', () => {
  const text = "SELECT j #>> '{a}' FROM t # it's all";
  const last = LANGUAGE.parser.parse(text).resolveInner(text.length, -1);
  expect([last.name, text.slice(last.from)]).toEqual(['LineComment', "# it's all"]);
});
