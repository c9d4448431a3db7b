import { subscribe } from '/client/levada.js';

const chart = document.querySelector('canvas').getContext('2d');
const caption = document.querySelector('p');
let quakes = [];

subscribe({
  topics: ['earthquakes'],
  from: 'tail:100',
  onRecords(records) {
    quakes = [...quakes, ...records].sort((a, b) => a.timestamp - b.timestamp).slice(-100);
    chart.reset();
    chart.fillStyle = 'teal';
    quakes.forEach(({ value }, index) => chart.fillRect(index * 8, 280, 6, -40 * value.magnitude));
    caption.textContent = `Newest: ${quakes.at(-1).value.place}`;
  },
  onError: (problem) => (caption.textContent = problem.detail),
});
