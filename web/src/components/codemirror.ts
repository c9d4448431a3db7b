// The setup of CodeMirror. It is large, so CodeEditor loads this file on demand.

import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import { bracketMatching, HighlightStyle, indentOnInput, syntaxHighlighting } from '@codemirror/language';
import { StateEffect, StateField, type Extension } from '@codemirror/state';
import { Decoration, EditorView, keymap, lineNumbers, type DecorationSet } from '@codemirror/view';
import { tags } from '@lezer/highlight';

const THEME = EditorView.theme({
  '&': { maxHeight: '60vh' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: '12px/20px var(--mono)', wordSpacing: '0', minHeight: 'var(--editor-height)' },
  '.cm-content': { padding: '8px 0', caretColor: 'var(--ink)' },
  '.cm-gutters': { paddingLeft: '4px', border: 'none', background: 'none', color: 'var(--ink-3)' },
  '.cm-wrong-line': {
    background: 'color-mix(in srgb, var(--fail-fill) 50%, transparent)',
    boxShadow: 'inset 2px 0 var(--fail-mark)',
  },
  '.cm-wrong': {
    background: 'var(--fail-fill)',
    textDecoration: 'underline wavy var(--fail-mark)',
    textUnderlineOffset: '3px',
  },
});

const COLOURS = HighlightStyle.define([
  { tag: tags.propertyName, color: 'var(--ink-3)' },
  { tag: [tags.number, tags.bool, tags.null], color: 'var(--water)' },
  { tag: [tags.keyword, tags.typeName], color: 'var(--water)', fontWeight: '560' },
  { tag: tags.comment, color: 'var(--ink-3)' },
]);

const setMark = StateEffect.define<DecorationSet>();

/** The mark on the wrong part of the text. An edit removes it. */
const MARK = StateField.define({
  create: () => Decoration.none,
  update(marks, { effects, docChanged }) {
    const effect = effects.find((effect) => effect.is(setMark));
    return effect?.value ?? (docChanged ? Decoration.none : marks);
  },
  provide: (field) => EditorView.decorations.from(field),
});

/** Marks a part of the text and moves the cursor there. Where something is missing, it marks the character before. */
export function mark(view: EditorView, range?: { from: number; to: number }) {
  const to = Math.min(range?.to ?? 0, view.state.doc.length);
  if (!range || to <= 0) return view.dispatch({ effects: setMark.of(Decoration.none) });
  const from = Math.max(0, Math.min(range.from, to - 1));
  const marks = Decoration.set(Decoration.mark({ class: 'cm-wrong' }).range(from, to));
  view.dispatch({ effects: setMark.of(marks), selection: { anchor: to }, scrollIntoView: true });
}

export function markLine(view: EditorView, line: number) {
  const { from } = view.state.doc.line(Math.min(line, view.state.doc.lines));
  view.dispatch({
    effects: setMark.of(Decoration.set(Decoration.line({ class: 'cm-wrong-line' }).range(from))),
  });
}

export function createEditor(
  host: HTMLElement,
  label: string,
  doc: string,
  onchange: (text: string) => void,
  onfile: (file: File) => void,
  language: Extension = json(),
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
      language,
      MARK,
      lineNumbers(),
      history(),
      bracketMatching(),
      indentOnInput(),
      keymap.of([...defaultKeymap, ...historyKeymap]),
      EditorView.lineWrapping,
      EditorView.clipboardInputFilter.of((text) => text.replace(/^\uFEFF/, '')),
      EditorView.domEventHandlers({
        beforeinput: typeOverSelection,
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

/**
 * Replaces the selection with the typed text. Chromium would copy the look of the old text into a `style`
 * attribute, which the content security policy forbids.
 */
function typeOverSelection(event: InputEvent, view: EditorView): boolean {
  // Only Chromium has this method on a shadow root. There, its event has no target ranges.
  const selection = (view.root as Partial<Document>).getSelection?.();
  const range = selection?.rangeCount ? selection.getRangeAt(0) : undefined;
  if (event.inputType !== 'insertText' || event.data === null || !range || range.collapsed) return false;
  const from = view.posAtDOM(range.startContainer, range.startOffset);
  const to = view.posAtDOM(range.endContainer, range.endOffset);
  const insert = view.state.toText(event.data);
  view.dispatch({
    changes: { from, to, insert },
    selection: { anchor: from + insert.length },
    scrollIntoView: true,
    userEvent: 'input.type',
  });
  return true;
}
