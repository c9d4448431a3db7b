// A result as the data of a chart, and the lines that show the chart on a user's own page.

import { formOf, type Cells, type Data } from '../../client/chart/choice';
import { readFields } from '../../records/json';
import { textOfRow } from './cells';
import { isNewestFirst, type Result, type Row } from './result';

export interface Embedding {
  url: string;
  sql: string;
  from?: string;
  kind?: string;
  value?: string;
  needsTicket: boolean;
}

const TICKET = "async () => (await (await fetch('/ticket', { method: 'POST' })).json()).ticket";

const known = new WeakMap<Row, Cells>();

export function chartData(result: Result, sql: string): Data {
  const rows = result.rows.map(readLazily);
  return {
    columns: result.columns,
    rows: isNewestFirst(result) ? rows.reverse() : rows,
    form: formOf(sql, result),
    isLive: result.live,
  };
}

/** The HTML that embeds the chart. It works in an otherwise empty file. */
export function embeddingHtml(embedding: Embedding): string {
  const { url, sql, from, kind, value, needsTicket } = embedding;
  const id = nameOf(embedding);
  const members = membersOf({ url, ...(needsTicket ? { name: id } : { sql, from }), kind, value });
  if (needsTicket) members.push(`ticket: ${TICKET}`);
  return [
    '<meta charset="utf-8">',
    `<div id="${id}"></div>`,
    '<script type="module">',
    `  import { chart } from ${quote(`${url}/client/chart.js`)};`,
    `  chart(document.getElementById('${id}'), {`,
    ...members.map((member) => `    ${member},`),
    '  });',
    '</script>',
  ].join('\n');
}

/** The route of the user's own server that gives the page of `embeddingHtml` its tickets. */
export function ticketRoute(embedding: Embedding): string {
  const { url, sql, from } = embedding;
  return [
    "app.post('/ticket', requireUser, async (request, response) => {",
    '  const queries = {',
    `    '${nameOf(embedding)}': {`,
    ...membersOf({ sql, from }).map((member) => `      ${member},`),
    '    },',
    '  };',
    `  const answer = await fetch(${quote(`${url}/v1/tickets`)}, {`,
    "    method: 'POST',",
    "    headers: { authorization: `Bearer ${process.env.LEVADA_TOKEN}`, 'content-type': 'application/json' },",
    '    body: JSON.stringify({ subject: String(request.user.id), queries }),',
    '  });',
    '  const { ticket, detail, warnings } = await answer.json();',
    '  if (detail || warnings) console.warn(detail ?? warnings);',
    '  response.status(answer.ok ? 200 : 502).json({ ticket });',
    '});',
  ].join('\n');
}

/** Derives a name from the chart's query and options, so that the charts of two queries can share a page. */
function nameOf({ sql, from, kind, value }: Embedding): string {
  const text = JSON.stringify([sql, from, kind, value]);
  const hash = [...text].reduce((sum, it) => (sum * 31 + it.charCodeAt(0)) % 36 ** 4, 0);
  return `chart-${hash.toString(36)}`;
}

function membersOf(options: Record<string, string | undefined>): string[] {
  return Object.entries(options).flatMap(([name, text]) => (text ? `${name}: ${quote(text)}` : []));
}

/** Returns the cells of a row. The row is scanned once, and only if a chart needs it. */
function readLazily(row: Row): Cells {
  let cells = known.get(row);
  if (cells) return cells;
  let fields: Map<string, string> | undefined;
  cells = (column) => {
    fields ??= new Map(readFields(textOfRow(row)).map(({ name, text }) => [name, text]));
    return fields.get(column) ?? 'null';
  };
  known.set(row, cells);
  return cells;
}

/** Quotes text as a JavaScript string literal that cannot end its `script` element. */
function quote(text: string): string {
  const mark = /['\n]/.test(text) ? '`' : "'";
  const escaped = text
    .replace(/[\\`]|\$(?=\{)/g, '\\$&')
    .replace(/<(?=[/!])/g, '\\x3C')
    .replaceAll('\r', '\\r');
  return mark + escaped + mark;
}
