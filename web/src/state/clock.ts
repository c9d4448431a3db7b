// The current time as reactive state.

import { createSubscriber } from 'svelte/reactivity';

const subscribe = createSubscriber((update) => {
  const timer = setInterval(update, 1000);
  return () => clearInterval(timer);
});

/** Returns `Date.now()`. An effect or template that calls it runs again every second. */
export function now(): number {
  subscribe();
  return Date.now();
}
