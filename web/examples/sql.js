import { query } from '/client/levada.js';

const caption = document.querySelector('figcaption');

query({
  sql: 'LIVE SELECT network, COUNT(*) AS quakes FROM earthquakes GROUP BY network ORDER BY quakes DESC',
  onRows(rows) {
    const items = rows.map(({ network, quakes }) => {
      const bar = document.createElement('div');
      bar.style.width = `${(100 * quakes) / rows[0].quakes}%`;
      const item = document.createElement('li');
      item.append(`${network} `, bar, quakes);
      return item;
    });
    document.querySelector('#bars').replaceChildren(...items);
    caption.textContent = `Total: ${rows.reduce((sum, { quakes }) => sum + quakes, 0)}`;
  },
  onError: (problem) => (caption.textContent = problem.detail),
});
