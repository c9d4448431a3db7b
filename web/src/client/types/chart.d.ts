// The types of chart.js. The broker serves this file beside the module.

import type { QueryOptions } from './levada.js';

/** Replaces the content of an element with a chart, which follows the query until `close` is called. */
export function chart(element: Element, options: ChartOptions): Chart;

export class Chart {
  constructor(element: Element, options: ChartOptions);
  /** Reruns the query with new parameter values. The old chart stays until the new result is complete. */
  setParams(params: unknown[]): void;
  /** Ends the query. The chart remains visible. */
  close(): void;
}

export interface ChartOptions extends Omit<QueryOptions, 'onRows' | 'keep'> {
  /** The type of chart. Default: the type that fits the columns. */
  kind?: 'lines' | 'bars' | 'number';
  /** The column to plot. Default: the first numeric column. */
  value?: string;
  /** The title above the chart. Default: the column names. */
  title?: string;
  /** The colour theme. Default: the user's system theme. */
  theme?: 'light' | 'dark';
}
