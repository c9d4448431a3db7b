// The setup of CodeMirror. It is large, so JsonEditor loads this file on demand.

import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import { bracketMatching, HighlightStyle, indentOnInput, syntaxHighlighting } from '@codemirror/language';
import { EditorView, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';

const THEME = EditorView.theme({
  '&': { maxHeight: '60vh' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: '12px/20px var(--mono)', wordSpacing: '0', minHeight: 'var(--editor-height)' },
  '.cm-content': { padding: '8px 0', caretColor: 'var(--ink)' },
  '.cm-gutters': { paddingLeft: '4px', border: 'none', background: 'none', color: 'var(--ink-3)' },
});

const COLOURS = HighlightStyle.define([
  { tag: tags.propertyName, color: 'var(--ink-3)' },
  { tag: [tags.number, tags.bool, tags.null], color: 'var(--water)' },
]);

export function createEditor(
  host: HTMLElement,
  label: string,
  doc: string,
  onchange: (text: string) => void,
  onfile: (file: File) => void,
) {
  // In a shadow root CodeMirror uses constructed style sheets, which the content security policy allows.
  const root = host.attachShadow({ mode: 'open' });
  return new EditorView({
    doc,
    root,
    parent: root,
    extensions: [
      THEME,
      syntaxHighlighting(COLOURS),
      json(),
      lineNumbers(),
      history(),
      bracketMatching(),
      indentOnInput(),
      keymap.of([...defaultKeymap, ...historyKeymap]),
      EditorView.lineWrapping,
      EditorView.clipboardInputFilter.of((text) => text.replace(/^\uFEFF/, '')),
      EditorView.domEventHandlers({
        drop({ dataTransfer }) {
          const file = dataTransfer?.files[0];
          if (file) onfile(file);
          return Boolean(file);
        },
      }),
      EditorView.contentAttributes.of({ 'aria-label': label, tabindex: '0' }),
      EditorView.updateListener.of((update) => {
        if (update.docChanged) onchange(update.state.doc.toString());
      }),
    ],
  });
}
