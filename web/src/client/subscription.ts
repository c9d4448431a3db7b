// Follows topics, and continues after the last record when a connection is lost.

import { Channel } from './channel';
import type { Frame } from './socket';
import type * as Api from './types/levada';
import type { Options } from './types/levada';

export function subscribe(options: Options): Subscription {
  return new Subscription(options);
}

export class Subscription implements Api.Subscription {
  readonly #options: Options;
  readonly #channel: Channel;
  #cursor?: string;
  #dropped = 0;
  #droppedEarlier = 0;

  constructor(options: Options) {
    this.#options = options;
    this.#channel = new Channel(options, {
      request: (id) => this.#request(id),
      handle: (frame) => this.#handle(frame),
    });
  }

  close(): void {
    this.#channel.close();
  }

  #request(id: number): string {
    const { topics, from, format, filter, filterConfig } = this.#options;
    // The broker cannot read the id of a frame that is no JSON, so its error would end all subscriptions of the socket.
    if (filterConfig) JSON.parse(filterConfig);
    const start = this.#cursor ? { cursor: this.#cursor } : { from };
    const frame = JSON.stringify({ type: 'subscribe', id, topics, format, filter, progress: true, ...start });
    return filterConfig ? `${frame.slice(0, -1)},"filter_config":${filterConfig}}` : frame;
  }

  #handle(frame: Frame) {
    if (frame.type === 'gap') this.#options.onGap?.(frame);
    if (!('cursor' in frame)) return;
    this.#cursor = frame.cursor;
    if (frame.type === 'subscribed') {
      this.#droppedEarlier = this.#dropped;
      return this.#channel.begin();
    }
    this.#channel.resetBackoff();
    if (frame.dropped !== undefined) this.#dropped = this.#droppedEarlier + frame.dropped;
    if (frame.type === 'records')
      void this.#channel.deliver(frame.records.length, () => this.#options.onRecords(frame.records));
    this.#options.onProgress?.({ cursor: frame.cursor, lag: frame.lag ?? 0, dropped: this.#dropped });
  }
}
