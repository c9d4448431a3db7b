// The URL as reactive state. The table of pages is in shell/sections.ts.

import { href, type Query } from '../links';

class Router {
  #url = $state.raw(new URL(location.href));
  #segments = $derived(this.#url.pathname.split('/').slice(2).map(decodeSegment));

  readonly path = $derived(this.#url.pathname);
  readonly hash = $derived(this.#url.hash);
  readonly section = $derived(this.#segments[0] ?? '');
  readonly name = $derived(this.#segments[1] || undefined);

  /** A query parameter. Read it through `$derived`, so that changes of other parameters have no effect. */
  query(name: string): string | undefined {
    return this.#url.searchParams.get(name) ?? undefined;
  }

  /** The current address with some parameters changed; `undefined` removes one. */
  withQuery(changes: Query): string {
    return href(this.section, this.name, { ...Object.fromEntries(this.#url.searchParams), ...changes });
  }

  setQuery(changes: Query, options?: { replace?: boolean }): void {
    this.go(this.withQuery(changes), options);
  }

  go(address: string, { replace = false } = {}): void {
    if (replace || new URL(address, location.href).href === location.href)
      history.replaceState(null, '', address);
    else {
      history.replaceState({ scrollY }, '');
      history.pushState(null, '', address);
    }
    this.readLocation();
  }

  /**
   * After Back, returns how far the user had scrolled before following a link. It then forgets the position,
   * so that a reload does not return there.
   */
  takeScrollPosition(): number | undefined {
    const position = (history.state as { scrollY?: number } | null)?.scrollY;
    history.replaceState(null, '');
    return position;
  }

  readLocation(): void {
    this.#url = new URL(location.href);
  }

  /** Follows a plain click on a link to a page of the dashboard without loading the document again. */
  followLink(event: MouseEvent): void {
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    const address = link?.getAttribute('href');
    if (!address || link?.target || !/^\/($|\?|ui\/)/.test(address)) return;
    event.preventDefault();
    this.go(address);
  }
}

export const router = new Router();

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
