// levada/server against a broker with authentication. It needs no page.
import { createClient, FROM_PAGE, LevadaError, type Client } from '../../client/server.js';
import { expect, test as base } from './harness';
import { createToken } from './harness/logins';

const test = base.extend<{ levada: Client }>({
  serve: '--auth=on',
  levada: async ({ broker }, use) => {
    await broker.runSql('CREATE TABLE cards (id BIGINT PRIMARY KEY, team STRING, votes INT, due TIMESTAMP)');
    await createToken(broker, 'app', 'produce', 'cards');
    const { token } = await createToken(broker, 'app', 'consume', 'cards');
    await use(createClient({ url: `${broker.url}/`, token, onWarning: () => {} }));
  },
});

async function errorOf(call: Promise<unknown>): Promise<LevadaError> {
  const error = await call.catch((error: unknown) => error);
  expect(error).toBeInstanceOf(LevadaError);
  return error as LevadaError;
}

test('a server changes and reads rows, and gets warnings, errors and tickets', async ({ levada, broker }) => {
  const id = 2n ** 63n - 1n;
  const team = 'é "12345678901234567890"\n';
  const due = new Date('2027-03-01T12:00:00Z');
  const inserted = await levada.sql("INSERT INTO cards VALUES (?, ?, 0, ?), (1, 'b', 0, ?)", [
    id,
    team,
    due,
    null,
  ]);
  expect(inserted).toEqual({ rows: [], columns: [], changedRows: 2, warnings: [] });

  const vote = 'UPDATE cards SET votes = votes + 1 WHERE id = ?';
  for (const idempotencyKey of ['first', 'first', 'second']) await levada.sql(vote, [id], { idempotencyKey });
  expect((await levada.sql(vote, [404])).changedRows).toBe(0);
  expect((await levada.sql(`${vote} RETURNING votes`, [id])).rows).toEqual([{ votes: 3 }]);
  const { rows, columns } = await levada.sql('SELECT id, team, due FROM cards WHERE id IN (?)', [[id, 404]]);
  expect(rows).toEqual([{ id, team, due: due.getTime() }]);
  expect(columns[0]).toEqual({ name: 'id', type: 'BIGINT', key: true });

  const { warnings } = await levada.sql('SELECT id FROM cards WHERE votes = NULL');
  expect(warnings).toMatchObject([{ code: 'advice' }]);
  const suspicious = levada.sql('DELETE FROM cards WHERE due > 1900000000', [], { strictChanges: true });
  expect(await errorOf(suspicious)).toMatchObject({ code: 'suspicious-change', problem: { rows: 1 } });
  const misspelled = await errorOf(levada.sql('SELECT vots FROM cards'));
  expect(misspelled).toMatchObject({ code: 'invalid-sql', effect: 'none', problem: { line: 1, column: 8 } });
  expect(await errorOf(levada.sql('LIVE SELECT id FROM cards'))).toMatchObject({ code: 'endless-query' });
  const stranger = createClient({ url: broker.url });
  expect(await errorOf(stranger.sql('SELECT id FROM cards'))).toMatchObject({ code: 'unauthenticated' });

  const sql = 'SELECT id FROM cards WHERE team = ? AND votes >= ?';
  const queries = {
    cards: { sql, params: ['b', FROM_PAGE] },
    odd: { sql: `SELECT id FROM cards WHERE id = NULL` },
  };
  const issued = await levada.ticket({ subject: 'ben', queries, lifetimeMs: 60_000 });
  expect(issued.warnings).toMatchObject([{ query: 'odd', code: 'advice' }]);
  expect(issued.expiresAt).toBeLessThanOrEqual(Date.now() + 60_000);
  const response = await fetch(`${broker.url}/v1/sql?name=cards&params=[0]&ticket=${issued.ticket}`);
  expect((await response.text()).match(/"row":\{.*?\}/g)).toEqual(['"row":{"id":1}']);
});
