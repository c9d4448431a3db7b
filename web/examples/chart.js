import { subscribe } from '/client/levada.js';

const caption = document.querySelector('figcaption');
let quakes = [];

subscribe({
  topics: ['earthquakes'],
  from: 'tail:100',
  onRecords(records) {
    quakes = [...quakes, ...records].sort((a, b) => a.timestamp - b.timestamp).slice(-100);
    const columns = quakes.map(({ value }) => {
      const column = document.createElement('div');
      column.style.height = `${40 * value.magnitude}px`;
      return column;
    });
    document.querySelector('#columns').replaceChildren(...columns);
    caption.textContent = `Newest: ${quakes.at(-1).value.place}`;
  },
  onError: (problem) => (caption.textContent = problem.detail),
});
