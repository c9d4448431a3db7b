// Keyboard navigation in a virtualized table, of which only the visible rows are in the DOM.

/** By how many rows a key moves the selection; `undefined` for other keys. */
export function stepOfKey(key: string, pageRows: number): number | undefined {
  const steps: Record<string, number> = {
    Enter: 0,
    ArrowDown: 1,
    ArrowUp: -1,
    PageDown: pageRows,
    PageUp: -pageRows,
    Home: -Infinity,
    End: Infinity,
  };
  return steps[key];
}

/**
 * Scrolls a row into view, moving as little as possible. `height` is that of the row plus the sticky header
 * above it.
 */
export function scrollToShow(viewport: HTMLElement, top: number, height: number): void {
  viewport.scrollTop = Math.min(top, Math.max(viewport.scrollTop, top + height - viewport.clientHeight));
}
