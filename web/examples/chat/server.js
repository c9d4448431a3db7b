// The server of a team's chat. It keeps the token, gives each person a ticket for their rooms, and stores their actions.
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
// With the npm package installed, this is 'levada/server'.
import { createClient, FROM_PAGE } from '../../client/server.js';

const { LEVADA_URL = 'http://127.0.0.1:8080', LEVADA_TOKEN, PORT = '5501' } = process.env;
const levada = createClient({ url: LEVADA_URL, token: LEVADA_TOKEN });
const FILES = {
  '/': ['index.html', 'text/html'],
  '/page.css': ['page.css', 'text/css'],
  '/page.js': ['page.js', 'text/javascript'],
};

const ROOMS = 'LIVE SELECT room, read_at FROM chat_members WHERE member = ? ORDER BY room';
// The page runs this for each room. An index finds the messages after `read_at`, so the history costs nothing.
const UNREAD = `LIVE SELECT COUNT(*) AS unread FROM (
    SELECT id FROM chat_messages
    WHERE room IN (SELECT room FROM chat_members WHERE member = ?) AND room = ? AND at > ? AND author <> ?
    ORDER BY at LIMIT 100
  )`;
// The members of a room share one computation, which reads only the newest messages.
const MESSAGES = `LIVE SELECT m.id AS id, m.author, p.name, m.body, m.at, m.likes
  FROM chat_messages m JOIN chat_people p ON p.id = m.author
  WHERE m.room IN (SELECT room FROM chat_members WHERE member = ?) AND m.room = ?
  ORDER BY m.at DESC, m.id DESC LIMIT ?`;
const PEOPLE = `LIVE SELECT name, id IN (
    SELECT person FROM chat_heartbeats WHERE is_visible AND ROWTIME > NOW() - INTERVAL '25' SECOND
  ) AS is_online
  FROM chat_people ORDER BY name`;

const TEAM = `INSERT INTO chat_people VALUES ('ana', 'Ana'), ('ben', 'Ben'), ('cai', 'Cai');
  INSERT INTO chat_members VALUES ('general', 'ana', NOW()), ('general', 'ben', NOW()), ('general', 'cai', NOW()),
    ('lunch', 'ana', NOW()), ('lunch', 'ben', NOW()), ('hiring', 'ana', NOW())`;

/** What a member can do in a room. Two actions on one message never overwrite each other. */
const ACTIONS = {
  '/send': (person, { room, body }) =>
    levada.sql('INSERT INTO chat_messages VALUES (?, ?, ?, ?, NOW(), 0)', [randomUUID(), room, person, body]),
  '/like': async (person, { room, id }) => {
    const like = 'UPDATE chat_messages SET likes = likes + 1 WHERE id = ? AND room = ?';
    const { changedRows } = await levada.sql(like, [id, room]);
    if (changedRows === 0) throw new Error('this message was deleted');
  },
  '/delete': (person, { id }) =>
    levada.sql('DELETE FROM chat_messages WHERE id = ? AND author = ?', [id, person]),
  '/read': (person, { room, at }) =>
    levada.sql('UPDATE chat_members SET read_at = ? WHERE room = ? AND member = ? AND read_at < ?', [
      at,
      room,
      person,
      at,
    ]),
};

/** @param {string} person */
function ticketFor(person) {
  return levada.ticket({
    subject: person,
    queries: {
      rooms: { sql: ROOMS, params: [person] },
      unread: { sql: UNREAD, params: [person, FROM_PAGE, FROM_PAGE, person] },
      messages: { sql: MESSAGES, params: [person, FROM_PAGE, FROM_PAGE] },
      people: { sql: PEOPLE },
    },
    writes: { chat_heartbeats: { key: person } },
  });
}

/**
 * @param {string} person
 * @param {string} path
 * @param {import('node:http').IncomingMessage} request
 * @returns {Promise<object>} the body of the response
 */
async function act(person, path, request) {
  if (path === '/ticket') {
    const { ticket } = await ticketFor(person);
    return { ticket };
  }
  const action = await json(request);
  const membership = 'SELECT room FROM chat_members WHERE room = ? AND member = ?';
  const { rows } = await levada.sql(membership, [action.room, person]);
  if (rows.length === 0) throw new Error('you are no member of this room');
  await ACTIONS[path](person, action);
  return {};
}

try {
  const { rows } = await levada.sql('SELECT id FROM chat_people LIMIT 1');
  if (rows.length === 0) await levada.sql(TEAM);
} catch (error) {
  console.error(
    `${LEVADA_URL}: ${error.message}; start a broker, and run \`levada apply web/examples/chat\``,
  );
  process.exit(1);
}

const server = createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://chat');
  if (pathname in FILES) {
    const [name, type] = FILES[pathname];
    const text = readFileSync(new URL(name, import.meta.url), 'utf8');
    return response.setHeader('content-type', type).end(text.replaceAll('LEVADA_URL', LEVADA_URL));
  }
  if (pathname !== '/ticket' && !(pathname in ACTIONS)) return response.writeHead(404).end();
  // A real server takes the person from its own login, and never from the address.
  const person = searchParams.get('as') ?? 'ana';
  const body = await act(person, pathname, request).catch((error) => ({ detail: error.message }));
  response
    .writeHead(body.detail ? 400 : 200, { 'content-type': 'application/json' })
    .end(JSON.stringify(body));
});
server.listen(Number(PORT), '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`));
