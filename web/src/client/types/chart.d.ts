// The types of chart.js. The broker serves this file beside the module.

import type { QueryOptions } from './levada.js';

/** Replaces the content of an element with a chart, which follows the query until `close` is called. */
export function chart(element: Element, options: ChartOptions): Chart;

export class Chart {
  constructor(element: Element, options: ChartOptions);
  /** Shows the query with other values. The picture stays until their result is there. */
  setParams(params: unknown[]): void;
  /** Ends the query. The last picture stays. */
  close(): void;
}

export interface ChartOptions extends Omit<QueryOptions, 'onRows' | 'keep'> {
  /** Default: the kind that fits the columns. */
  kind?: 'lines' | 'bars' | 'number';
  /** The column with the numbers. Default: the first that has numbers. */
  value?: string;
  /** Default: the names of the columns. */
  title?: string;
  /** Default: the theme of the user's system. */
  theme?: 'light' | 'dark';
}
