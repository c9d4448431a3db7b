// The server of a team's chat. It keeps the token, gives each person a ticket for their rooms, and stores their actions.
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';

const { LEVADA_URL = 'http://127.0.0.1:8080', LEVADA_TOKEN, PORT = '5501' } = process.env;
const FILES = {
  '/': ['index.html', 'text/html'],
  '/page.css': ['page.css', 'text/css'],
  '/page.js': ['page.js', 'text/javascript'],
};

const ROOMS = `LIVE SELECT b.room, COUNT(m.id) AS unread
  FROM chat_members b LEFT JOIN chat_messages m ON m.room = b.room AND m.at > b.read_at AND m.author <> b.member
  WHERE b.member = ?
  GROUP BY b.room ORDER BY b.room`;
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
    sql('INSERT INTO chat_messages VALUES (?, ?, ?, ?, NOW(), 0)', randomUUID(), room, person, body),
  '/like': (person, { room, id }) =>
    sql('UPDATE chat_messages SET likes = likes + 1 WHERE id = ? AND room = ?', id, room),
  '/delete': (person, { id }) => sql('DELETE FROM chat_messages WHERE id = ? AND author = ?', id, person),
  '/read': (person, { room, at }) =>
    sql(
      'UPDATE chat_members SET read_at = ? WHERE room = ? AND member = ? AND read_at < ?',
      at,
      room,
      person,
      at,
    ),
};

/** @param {string} person */
function ticketFor(person) {
  return {
    subject: person,
    queries: {
      rooms: { sql: ROOMS, params: [person] },
      messages: { sql: MESSAGES, params: [person, null, null], page_params: [2, 3] },
      people: { sql: PEOPLE },
    },
    writes: { chat_heartbeats: { key: person } },
  };
}

/**
 * @param {string} path
 * @param {unknown} body
 */
async function post(path, body) {
  const type = 'application/json';
  const headers = { authorization: `Bearer ${LEVADA_TOKEN}`, 'content-type': type, accept: type };
  const response = await fetch(LEVADA_URL + path, { method: 'POST', headers, body: JSON.stringify(body) });
  const answer = await response.json();
  if (!response.ok) throw new Error(answer.detail);
  return answer;
}

/**
 * @param {string} text
 * @param {unknown[]} params
 * @returns {Promise<object[]>} the rows
 */
async function sql(text, ...params) {
  const { lines } = await post('/v1/sql', { sql: text, params });
  const failure = lines.find((line) => line.type === 'problem');
  if (failure) throw new Error(failure.problem.detail);
  return lines.filter((line) => line.type === 'row').map((line) => line.row);
}

/**
 * @param {string} person
 * @param {string} path
 * @param {import('node:http').IncomingMessage} request
 * @returns {Promise<object>} the body of the response
 */
async function act(person, path, request) {
  if (path === '/ticket') {
    const { ticket, warnings } = await post('/v1/tickets', ticketFor(person));
    if (warnings) console.warn(warnings);
    return { ticket };
  }
  const action = await json(request);
  const [membership] = await sql(
    'SELECT room FROM chat_members WHERE room = ? AND member = ?',
    action.room,
    person,
  );
  if (!membership) throw new Error('you are no member of this room');
  await ACTIONS[path](person, action);
  return {};
}

try {
  const [someone] = await sql('SELECT id FROM chat_people LIMIT 1');
  if (!someone) await sql(TEAM);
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
