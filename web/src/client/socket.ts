// The WebSocket that all subscriptions with the same `url` and `ticket` share: its authentication, and
// reconnecting when it is lost. The protocol is in broker/docs/reference/websocket.md.

import type { components } from '../../generated/schema';
import { backoffMs, noBroker, RETRY_MS_MAX } from './broker';
import { warningsOfRounding } from './digits';
import { LOGGED_OUT, REJECTIONS_MAX, Tickets } from './tickets';
import type { BrokerOptions, Problem } from './types/levada';

type Schemas = components['schemas'];

type ReadRecord = Schemas['ReadRecord'] & { topic: string };

export type SqlLine = Schemas['SqlLine'];

export type Frame = { id?: number | null } & (
  | { type: 'subscribed' | 'caught_up' | 'progress'; cursor: string; lag?: number; dropped?: number }
  | { type: 'records'; cursor: string; lag: number; dropped?: number; records: ReadRecord[] }
  | ({ type: 'gap' } & Schemas['GroupGap'])
  // The socket adds `rounding`, because only it has the text of the frame.
  | { type: 'sql'; lines: SqlLine[]; rounding: string[] }
  | { type: 'synced'; number: number }
  | { type: 'error'; problem: Schemas['Problem'] }
  | { type: 'welcome' | 'goaway' | 'pong' | 'expiring' | 'authenticated' | 'unsubscribed' }
);

/** What a socket needs of a subscription. None of these methods throws. */
export interface Member {
  /** The id of the subscription, set while the broker has it. */
  readonly id?: number;
  /** Called when the socket has opened. */
  subscribe(): void;
  receive(frame: Frame): void;
  /** Called when the socket is lost. It opens again later. */
  interrupt(): void;
  end(problem: Problem): void;
}

/**
 * The maximum number of subscriptions on one socket. The broker allows twice as many, but also counts those
 * that are still ending.
 */
const MEMBERS_MAX = 50;
/**
 * After this many consecutive sockets fail to open although the server responds, the failure counts as
 * permanent.
 */
const REFUSALS_MAX = 5;
const REFUSED =
  'the server responds, but no WebSocket opens. A proxy must pass the headers Upgrade and Connection, and Host with its ' +
  "port; if it changes Host, set --public-url. See 'Behind a proxy' in the manual's page on security";
const PING_MS = 20_000;
/**
 * How long an unused socket stays open, so that a page that replaces its only query keeps the socket and the
 * ticket. After a longer time, another user may have logged in.
 */
const LINGER_MS = 1000;

export class Socket {
  static readonly #inUse = new Set<Socket>();

  readonly tickets: Tickets;
  readonly #address: string;
  readonly #members = new Set<Member>();
  #socket?: WebSocket;
  #isOpen = false;
  #ticket?: string;
  #timer?: ReturnType<typeof setTimeout>;
  #linger?: ReturnType<typeof setTimeout>;
  /** Counts the closed connections, so that a response is ignored if its connection was closed meanwhile. */
  #closes = 0;
  #nextId = 0;
  #renewals = 0;
  #failures = 0;
  #refusals = 0;
  #rejections = 0;

  static join(member: Member, address: string, options: BrokerOptions): Socket {
    const tickets = Tickets.acquire(options, 'reader');
    const known = [...Socket.#inUse].find(
      (socket) => socket.tickets === tickets && socket.#members.size < MEMBERS_MAX,
    );
    if (known) tickets.release('reader');
    const socket = known ?? new Socket(address, tickets);
    clearTimeout(socket.#linger);
    socket.#members.add(member);
    return socket;
  }

  /** The socket takes ownership of `tickets`, and releases them when it ends. */
  private constructor(address: string, tickets: Tickets) {
    this.#address = address;
    this.tickets = tickets;
    Socket.#inUse.add(this);
    // A subscription that the page closes at once must cost no ticket.
    queueMicrotask(() => void this.#connect());
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** How often the ticket of an open connection has been renewed. */
  get renewals(): number {
    return this.#renewals;
  }

  /**
   * Returns a new subscription id. No id is reused, so the late frames of an ended subscription cannot reach
   * another one.
   */
  takeId(): number {
    return this.#nextId++;
  }

  send(frame: object | string): void {
    if (this.#isOpen) this.#socket?.send(typeof frame === 'string' ? frame : JSON.stringify(frame));
  }

  /**
   * Removes a subscription from the socket. After an error, the page's next subscription gets a new ticket.
   */
  leave(member: Member, cause: 'closed' | 'error'): void {
    this.#members.delete(member);
    if (this.#members.size > 0) return;
    if (cause === 'closed' && Socket.#inUse.has(this))
      this.#linger = setTimeout(() => this.#retire(), LINGER_MS);
    else this.#retire();
  }

  /** Resets the backoff to its minimum, once a subscription works. */
  resetBackoff(): void {
    this.#failures = 0;
  }

  /**
   * Authenticates the connection with a new ticket. If the page provides none, the connection continues until
   * its ticket expires.
   */
  async renewTicket(): Promise<void> {
    const closes = this.#closes;
    const renewals = this.#renewals;
    const token = await this.tickets.get(this.#ticket);
    if (closes !== this.#closes || renewals !== this.#renewals || token === undefined) return;
    if (token === null) return this.#end(LOGGED_OUT);
    this.#ticket = token;
    this.#renewals++;
    this.send({ type: 'authenticate', token });
  }

  async #connect() {
    if (this.#members.size === 0) return this.#retire();
    if (!this.tickets.isNeeded) return this.#open(false);
    const closes = this.#closes;
    const isTicketNew = !this.tickets.current;
    const ticket = await this.tickets.get();
    if (closes !== this.#closes) return;
    if (this.#members.size === 0) return this.#retire();
    if (ticket === null) return this.#end(LOGGED_OUT);
    if (ticket === undefined) return this.#reconnect();
    this.#ticket = ticket;
    this.#open(isTicketNew);
  }

  #open(isTicketNew: boolean) {
    // Unlike a query, a protocol does not appear in the logs of proxies.
    const protocols = this.#ticket ? ['levada.v1', `levada.token.${this.#ticket}`] : ['levada.v1'];
    let socket: WebSocket;
    try {
      socket = new WebSocket(this.#address.replace(/^http/, 'ws'), protocols);
    } catch (error) {
      // For example, a page with HTTPS may not use a broker without it.
      return this.#end({
        ...noBroker(this.#address),
        detail: `cannot open ${this.#address}: ${String(error)}`,
      });
    }
    socket.onopen = () => {
      this.#isOpen = true;
      this.#refusals = this.#rejections = 0;
      socket.onclose = () => this.#reconnect();
      for (const member of [...this.#members]) member.subscribe();
    };
    socket.onmessage = ({ data }: MessageEvent<string>) => this.#receive(data);
    socket.onclose = () => void this.#explainRejection(isTicketNew);
    this.#socket = socket;
  }

  /**
   * Finds out why the socket did not open, which browsers hide. The same request without the upgrade gets the
   * same problem.
   */
  async #explainRejection(isTicketNew: boolean) {
    const closes = this.#closes;
    const headers: HeadersInit = this.#ticket ? { authorization: `Bearer ${this.#ticket}` } : {};
    const problem = await fetch(this.#address, { headers, signal: AbortSignal.timeout(RETRY_MS_MAX) })
      .then((response) =>
        response.status === 404 ? noBroker(this.#address) : (response.json() as Promise<Problem>),
      )
      .catch(() => undefined);
    if (closes !== this.#closes) return;
    // 426 is the response of a broker that would accept the socket.
    this.#refusals = problem?.status === 426 || problem?.status === 404 ? this.#refusals + 1 : 0;
    if (problem?.status === 401 && isTicketNew) this.#rejections++;
    if (problem?.status === 401 || problem?.status === 403) this.#fail(problem);
    else if (!problem || this.#refusals < REFUSALS_MAX) this.#reconnect();
    else this.#end(problem.status === 426 ? { ...problem, detail: REFUSED } : problem);
  }

  #receive(text: string) {
    const frame = JSON.parse(text) as Frame;
    if (frame.type === 'sql') frame.rounding = warningsOfRounding(text, frame.lines);
    this.#watchSilence();
    if (frame.type === 'error' && (frame.id == null || frame.problem.status === 401))
      this.#fail(frame.problem);
    else if (frame.id != null) [...this.#members].find(({ id }) => id === frame.id)?.receive(frame);
    else if (frame.type === 'expiring' && this.tickets.isRenewable) void this.renewTicket();
  }

  /**
   * Restarts the timer that detects a silent connection. A browser does not notice a dead network by itself,
   * and it hides the server's pings.
   */
  #watchSilence() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.send({ type: 'ping' });
      this.#timer = setTimeout(() => this.#reconnect(), PING_MS);
    }, PING_MS);
  }

  #fail(problem: Problem) {
    const needsTicket = problem.status === 401 && this.tickets.isRenewable;
    if (needsTicket) this.tickets.discard(this.#ticket);
    if (needsTicket ? this.#rejections < REJECTIONS_MAX : problem.retryable) this.#reconnect();
    else this.#end(problem);
  }

  #reconnect() {
    this.#close();
    this.#timer = setTimeout(() => void this.#connect(), backoffMs(this.#failures++));
    for (const member of [...this.#members]) member.interrupt();
  }

  #end(problem: Problem) {
    // A subscription that the page begins in `onError` gets a new socket.
    this.#retire();
    for (const member of [...this.#members]) member.end(problem);
  }

  #retire() {
    clearTimeout(this.#linger);
    this.#close();
    if (Socket.#inUse.delete(this)) this.tickets.release('reader');
  }

  #close() {
    this.#closes++;
    this.#isOpen = false;
    clearTimeout(this.#timer);
    if (!this.#socket) return;
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
  }
}
