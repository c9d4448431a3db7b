// The live records of the page that a broker without the dashboard has.

const TOPICS_INTERVAL_MS = 3000;
const ROWS_MAX = 50;
const rows = document.getElementById('records');
const first = document.getElementById('first');
const say = (text) => { document.getElementById('state').textContent = text; };
const post = (path, body) => `curl -X POST ${location.origin}${path} -H 'Content-Type: application/json' \\\n  -d '${body}'\n`;
first.textContent = post('/v1/topics', '{"name":"orders"}')
  + post('/v1/topics/orders/records', '{"records":[{"key":"user-7","value":{"n":1}}]}');

// A live record goes on top. Older ones come partition by partition, and are sorted by time.
function show(record, isLive) {
  const value = record.value_text ?? (record.value_base64 ? `${record.value_base64} (base64)` : '(tombstone)');
  const time = new Date(record.timestamp).toLocaleTimeString();
  const row = document.createElement('tr');
  for (const text of [time, record.topic, record.partition, record.offset, record.key ?? record.key_base64 ?? '', value]) {
    const cell = row.insertCell();
    cell.textContent = cell.title = text;
  }
  row.timestamp = record.timestamp;
  const next = isLive ? rows.firstChild : [...rows.rows].find((other) => other.timestamp <= record.timestamp);
  rows.insertBefore(row, next ?? null);
  if (rows.rows.length > ROWS_MAX) rows.lastChild.remove();
}

async function listTopics() {
  const response = await fetch('/v1/topics?limit=100');
  if (!response.ok) throw new Error(`status ${response.status}`);
  return (await response.json()).topics.filter((topic) => !topic.internal).map((topic) => topic.name);
}

// One socket for all topics: a browser has only six connections to a server.
function connect() {
  const socket = new WebSocket(`${location.origin.replace('http', 'ws')}/v1/ws`, 'levada.v1');
  const send = (frame) => socket.send(JSON.stringify(frame));
  const subscribed = new Set();
  const live = new Set();
  let timer;

  // Topics that are created while the page is open get a subscription of their own.
  async function subscribe() {
    const topics = await listTopics().catch(() => []);
    if (socket.readyState !== WebSocket.OPEN) return;
    const added = topics.filter((topic) => !subscribed.has(topic));
    if (added.length) {
      const id = subscribed.size;
      added.forEach((topic) => subscribed.add(topic));
      send({ type: 'subscribe', id, topics: added, from: 'tail:5', format: 'text' });
      send({ type: 'credit', id, records: 100 });
    }
    first.hidden = subscribed.size > 0;
    say(subscribed.size === 0 ? 'There are no topics yet. These commands create one and store a record:'
      : `The newest records of ${subscribed.size === 1 ? [...subscribed][0] : `${subscribed.size} topics`}`);
    timer = setTimeout(subscribe, TOPICS_INTERVAL_MS);
  }

  socket.onopen = () => { rows.replaceChildren(); subscribe(); };
  socket.onmessage = ({ data }) => {
    const frame = JSON.parse(data);
    if (frame.type === 'error') socket.close();
    if (frame.type === 'caught_up') live.add(frame.id);
    if (frame.type !== 'records') return;
    frame.records.forEach((record) => show(record, live.has(frame.id)));
    send({ type: 'credit', id: frame.id, records: frame.records.length });
  };
  socket.onclose = () => {
    clearTimeout(timer);
    say('There is no connection to the broker. This page tries again every two seconds.');
    setTimeout(connect, 2000);
  };
}

// Uses the code of a one-time link, if the address has one. Returns whether the page may read.
async function logIn() {
  const code = new URLSearchParams(location.hash.slice(1)).get('login');
  if (code) {
    history.replaceState(null, '', location.pathname);
    await fetch('/v1/session', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ code }) });
  }
  return (await fetch('/v1/whoami')).status !== 401;
}

async function start() {
  if (await logIn().catch(() => true)) connect();
  else say('This broker needs a login. Open the link that `levada login-link` prints.');
}
addEventListener('hashchange', () => location.reload());
start();
