import { query } from '/client/levada.js';

const chart = document.querySelector('canvas').getContext('2d');
const caption = document.querySelector('p');

query({
  sql: 'LIVE SELECT network, COUNT(*) AS quakes FROM earthquakes GROUP BY network ORDER BY quakes DESC',
  onRows(rows) {
    chart.reset();
    chart.font = '16px sans-serif';
    chart.fillStyle = 'teal';
    rows.forEach(({ network, quakes }, index) => {
      chart.fillText(network, 0, index * 30 + 17);
      chart.fillRect(40, index * 30, (760 * quakes) / rows[0].quakes, 24);
    });
    caption.textContent = rows.map(({ network, quakes }) => `${network}: ${quakes}`).join(', ');
  },
  onError: (problem) => (caption.textContent = problem.detail),
});
