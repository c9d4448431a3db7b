// JavaScript for the editor: colours, completion and indenting. The page loads this file on demand.

import { closeBrackets, closeBracketsKeymap, type CompletionContext } from '@codemirror/autocomplete';
import { indentLess, indentMore } from '@codemirror/commands';
import { completionPath, javascript, localCompletionSource } from '@codemirror/lang-javascript';
import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import type { Extension } from '@codemirror/state';
import { EditorView, keymap } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import { completion } from '../../../components/completion';
import type { Suggestion } from './completion';

const COLOURS = HighlightStyle.define([
  { tag: [tags.string, tags.regexp], color: 'var(--water)' },
  { tag: tags.comment, fontStyle: 'italic' },
]);

export function script(suggest: (path: string[]) => Suggestion[]): Extension {
  function complete(context: CompletionContext) {
    const found = completionPath(context);
    if (!found || !(found.name || found.path.length > 0 || context.explicit)) return null;
    const options = suggest([...found.path]);
    return { from: context.pos - found.name.length, options, validFor: /^[\p{L}\p{N}_$]*$/u };
  }

  return [
    javascript(),
    syntaxHighlighting(COLOURS),
    closeBrackets(),
    keymap.of(closeBracketsKeymap),
    completion([complete, localCompletionSource]),
    indentByTab(),
  ];
}

/**
 * Makes Tab indent, from the first click or key in the editor until Escape. A user who only tabs through the
 * page is not trapped.
 */
function indentByTab(): Extension {
  let isEditing = false;
  return [
    EditorView.domEventObservers({
      keydown({ key }) {
        if (key !== 'Tab' && key !== 'Shift') isEditing = key !== 'Escape';
      },
      mousedown() {
        isEditing = true;
      },
      blur() {
        // A change to another window also takes the focus.
        if (document.hasFocus()) isEditing = false;
      },
    }),
    keymap.of([
      {
        key: 'Tab',
        run: (view) => isEditing && indentMore(view),
        shift: (view) => isEditing && indentLess(view),
      },
    ]),
  ];
}
