// The names that SQL can refer to, for the list beside the editor and for completion.

import { session } from '../../state/session.svelte';
import { runStatement } from './requests';
import { quoteName } from './text';

export interface Source {
  name: string;
  /** The topic behind the source. A view has none. */
  topic?: string;
  kind: 'stream' | 'table' | 'materialized view' | 'view' | 'topic';
}

export interface SourceColumn {
  name: string;
  type: string;
  key: boolean;
}

export interface Catalog {
  /** All sources. A topic is left out if a stream, a table or a view has its name. */
  sources: Source[];
  queries: { name: string; state: 'RUNNING' | 'PAUSED' | 'FAILED' }[];
  functions: { name: string; signatures: string[]; description: string }[];
  /**
   * Reads the columns of a source, asking the broker once for each. There are no columns without the
   * permission to read the source's topic.
   */
  columnsOf: (source: Source) => Promise<SourceColumn[]>;
}

export async function loadCatalog(): Promise<Catalog> {
  const [streams, tables, materialized, views, topics, queries, functions] = await Promise.all([
    list<Source>('SHOW STREAMS'),
    list<Source>('SHOW TABLES'),
    list<{ name: string }>('SHOW MATERIALIZED VIEWS'),
    list<{ name: string }>('SHOW VIEWS'),
    list<{ name: string }>('SHOW TOPICS'),
    list<Catalog['queries'][number]>('SHOW QUERIES'),
    list<Catalog['functions'][number]>('SHOW FUNCTIONS'),
  ]);
  const declared = new Set([...streams, ...tables, ...views].map(({ name }) => name));
  const isMaterialized = new Set(materialized.map(({ name }) => name));
  const described = new Map<string, Promise<SourceColumn[]>>();
  return {
    sources: [
      ...streams.map((stream): Source => ({ ...stream, kind: 'stream' })),
      ...tables.map((table): Source => ({
        ...table,
        kind: isMaterialized.has(table.name) ? 'materialized view' : 'table',
      })),
      ...views.map(({ name }): Source => ({ name, kind: 'view' })),
      ...topics
        .filter(({ name }) => !declared.has(name))
        .map(({ name }): Source => ({ name, topic: name, kind: 'topic' })),
    ],
    queries,
    functions,
    async columnsOf({ name, topic }) {
      if (topic !== undefined && !session.may('read', 'topic', topic)) return [];
      const columns = described.get(name) ?? list<SourceColumn>(`DESCRIBE ${quoteName(name)}`);
      described.set(name, columns);
      return columns;
    },
  };
}

async function list<Row>(sql: string): Promise<Row[]> {
  return (await runStatement({ sql })).filter(({ type }) => type === 'row').map(({ row }) => row as Row);
}
