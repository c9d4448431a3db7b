// One person's view of the chat. Its queries share one ticket and one WebSocket. server.js has their SQL.
import { produce, query, sync } from 'LEVADA_URL/client/levada.js';

const PAGE_SIZE = 50;
/** The query `unread` stops counting here. */
const UNREAD_MAX = 100;
const HEARTBEAT_MS = 10_000;
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: 'short' });

const person = new URLSearchParams(location.search).get('as') ?? 'ana';
const broker = { url: 'LEVADA_URL', ticket: async () => (await post('/ticket', {})).ticket };
let room = location.hash.slice(1) || 'general';
let count = PAGE_SIZE;

/** For each room, the query that counts its unread messages. */
const unreadQueries = new Map();
const rooms = query({ ...broker, name: 'rooms', onRows: followRooms });
const messages = query({ ...broker, name: 'messages', params: [room, count], onRows: showMessages });
const people = query({ ...broker, name: 'people', onRows: showPeople });
for (const live of [rooms, messages, people]) live.subscribe(showStatus);

const heartbeats = produce({ ...broker, topic: 'chat_heartbeats' });
showPresence();
setInterval(showPresence, HEARTBEAT_MS);
document.onvisibilitychange = showPresence;

onhashchange = () => {
  room = location.hash.slice(1) || 'general';
  count = PAGE_SIZE;
  messages.setParams([room, count]);
  showRooms();
};
find('#older').onclick = () => {
  count += PAGE_SIZE;
  messages.setParams([room, count]);
};
find('form').onsubmit = (event) => {
  event.preventDefault();
  send(find('input'));
};

/**
 * Shows the message at once, until the list has the stored one.
 * @param {HTMLInputElement} input
 */
async function send(input) {
  const body = input.value;
  const pending = find('#pending').appendChild(element('li', body));
  input.value = '';
  if (!(await act('/send', { body }))) input.value ||= body;
  pending.remove();
}

/**
 * Returns when the messages show its effect.
 * @param {string} path
 * @param {object} action
 * @returns {Promise<boolean>} whether it has succeeded
 */
async function act(path, action) {
  try {
    await sync(post(path, { room, ...action }), messages);
    find('[role=alert]').textContent = '';
    return true;
  } catch (error) {
    find('[role=alert]').textContent = error.message;
    return false;
  }
}

/**
 * @param {string} path
 * @param {object} body
 */
async function post(path, body) {
  const response = await fetch(path + location.search, { method: 'POST', body: JSON.stringify(body) });
  const answer = await response.json();
  if (!response.ok) throw new Error(answer.detail);
  return answer;
}

function showPresence() {
  heartbeats.send({ is_visible: !document.hidden });
  markAsRead();
}

function markAsRead() {
  const [newest] = messages.state.rows;
  // After a failure, the next heartbeat tries again.
  if (newest && unreadIn(room) > 0 && messages.state.isFresh && !document.hidden) {
    post('/read', { room, at: newest.at }).catch(console.warn);
  }
}

/** @param {{ room: string, read_at: number }[]} rows */
function followRooms(rows) {
  for (const [name, unread] of unreadQueries) {
    if (rows.some((row) => row.room === name)) continue;
    unread.close();
    unreadQueries.delete(name);
  }
  for (const row of rows) {
    const params = [row.room, row.read_at];
    if (unreadQueries.has(row.room)) unreadQueries.get(row.room).setParams(params);
    else unreadQueries.set(row.room, query({ ...broker, name: 'unread', params, onRows: showRooms }));
  }
  showRooms();
}

/** @param {string} name */
function unreadIn(name) {
  return unreadQueries.get(name)?.state.rows[0]?.unread ?? 0;
}

function showRooms() {
  const items = rooms.state.rows.map((row) => {
    const link = element('a', row.room);
    const unread = unreadIn(row.room);
    link.href = `#${row.room}`;
    link.ariaCurrent = row.room === room ? 'page' : null;
    if (unread > 0) link.append(' ', element('b', unread < UNREAD_MAX ? unread : `${UNREAD_MAX - 1}+`));
    return element('li', link);
  });
  find('#rooms').replaceChildren(...items);
  find('#room').textContent = `#${room}`;
  markAsRead();
}

/** @param {{ id: string, author: string, name: string, body: string, at: number, likes: number }[]} rows */
function showMessages(rows) {
  const items = rows.toReversed().map(({ id, author, name, body, at, likes }) => {
    const item = find('template').content.cloneNode(true);
    item.querySelector('b').textContent = name;
    item.querySelector('time').textContent = CLOCK.format(at);
    item.querySelector('p').textContent = body;
    item.querySelector('.like').textContent = likes > 0 ? `Like ${likes}` : 'Like';
    item.querySelector('.like').onclick = () => act('/like', { id });
    item.querySelector('.delete').hidden = author !== person;
    item.querySelector('.delete').onclick = () => act('/delete', { id });
    return item;
  });
  find('#messages').replaceChildren(...items);
  find('#older').hidden = rows.length < count;
  markAsRead();
}

/** @param {{ name: string, is_online: boolean }[]} rows */
function showPeople(rows) {
  const items = rows.map((row) =>
    element('li', row.name, ' ', element('small', row.is_online ? 'online' : '')),
  );
  find('#people').replaceChildren(...items);
}

function showStatus() {
  const troubles = [rooms, messages, people].flatMap(({ state }) => {
    if (state.error) return state.error.detail;
    return state.isFresh || state.isOld ? state.warnings : 'Connecting';
  });
  find('[role=status]').textContent = troubles[0] ?? 'Live';
  find('#messages').ariaBusy = String(messages.state.isOld);
}

/**
 * @param {string} tag
 * @param {(Node | string | number)[]} children
 */
function element(tag, ...children) {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

/** @param {string} selector */
function find(selector) {
  return document.querySelector(selector);
}
