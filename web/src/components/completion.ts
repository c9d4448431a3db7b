// The list of completions in an editor. Only the languages, which load on demand, import this file.

import {
  acceptCompletion,
  autocompletion,
  moveCompletionSelection,
  selectedCompletion,
  type CompletionSource,
} from '@codemirror/autocomplete';
import { Prec, type Extension } from '@codemirror/state';
import { EditorView, keymap } from '@codemirror/view';

const THEME = EditorView.theme({
  '.cm-tooltip': {
    border: 'none',
    borderRadius: '6px',
    background: 'var(--sheet)',
    boxShadow: 'var(--shadow)',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul': {
    maxHeight: '248px',
    padding: '4px',
    font: '12px/24px var(--mono)',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li': {
    display: 'flex',
    padding: '0 8px',
    borderRadius: '3px',
    lineHeight: '24px',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li[aria-selected]': {
    background: 'var(--sunk)',
    color: 'var(--ink)',
  },
  '.cm-completionMatchedText': { color: 'var(--water)', fontWeight: '600', textDecoration: 'none' },
  '.cm-completionDetail': {
    marginLeft: 'auto',
    paddingLeft: '24px',
    color: 'var(--ink-3)',
    font: '11px/24px var(--sans)',
  },
  '.cm-tooltip.cm-completionInfo': { padding: '8px 12px', color: 'var(--ink-2)', fontSize: '12px' },
});

export function completion(sources: CompletionSource[]): Extension {
  return [
    THEME,
    // Enter after a complete word must begin a new line, so Enter accepts only an option that the user has selected.
    autocompletion({ override: sources, icons: false, selectOnOpen: false }),
    Prec.highest(keymap.of([{ key: 'Tab', run: acceptFirstOrSelected }])),
  ];
}

/** Accepts the selected completion, or else the first. Without completions, Tab has its usual effect. */
function acceptFirstOrSelected(view: EditorView): boolean {
  if (!selectedCompletion(view.state)) moveCompletionSelection(true)(view);
  return acceptCompletion(view);
}
