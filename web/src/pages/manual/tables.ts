// The tables of the manual, as the dashboard can show them.

import type { Tokens } from 'marked';

/** Removes the columns that show nothing. HTML is not rendered, so these include the columns of screenshots. */
export function withoutEmptyColumns({ header, rows }: Tokens.Table): Pick<Tokens.Table, 'header' | 'rows'> {
  const isShown = header.map((_, column) =>
    rows.some((row) => row[column]?.tokens.some(({ type }) => type !== 'html')),
  );
  return {
    header: header.filter((_, column) => isShown[column]),
    rows: rows.map((row) => row.filter((_, column) => isShown[column])),
  };
}
