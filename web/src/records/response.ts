// Parses responses that contain records but have no `format=text`, such as dry runs.

import { tokenize } from './json';

/**
 * `JSON.parse`, except that every `"value": JSON` other than null becomes `"value_text"` with the unchanged text.
 * Request the body with `parseAs: 'text'`.
 */
export function parseKeepingValues(body: string): unknown {
  let rewritten = '';
  let copied = 0;
  let previous = { text: '', start: 0 };
  let value: { nameStart: number; start: number; depth: number } | undefined;
  for (const token of tokenize(body)) {
    if (value) {
      if (token.kind === 'open') value.depth += 1;
      if (token.kind === 'close') value.depth -= 1;
      if (value.depth > 0) continue;
      const end = token.start + token.text.length;
      const text = body.slice(value.start, end).trim();
      if (text !== 'null') {
        rewritten += `${body.slice(copied, value.nameStart)}"value_text":${JSON.stringify(text)}`;
        copied = end;
      }
      value = undefined;
    } else if (token.kind === 'colon' && previous.text === '"value"') {
      value = { nameStart: previous.start, start: token.start + 1, depth: 0 };
    }
    previous = token;
  }
  return JSON.parse(rewritten + body.slice(copied));
}
