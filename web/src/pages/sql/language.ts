// SQL for the editor: colours, completion and the key that runs the text. The page loads this file on demand.

import { closeCompletion, type CompletionContext } from '@codemirror/autocomplete';
import { SQLDialect } from '@codemirror/lang-sql';
import { Prec, type Extension } from '@codemirror/state';
import { EditorView, keymap, placeholder } from '@codemirror/view';
import { completion } from '../../components/completion';
import type { Catalog } from './catalog';
import { KEYWORDS, suggest, TYPES } from './completion';
import { scan } from './text';

const DIALECT = SQLDialect.define({
  keywords: KEYWORDS.join(' ').toLowerCase(),
  types: TYPES.join(' ').toLowerCase(),
  hashComments: true,
  doubleDollarQuotedStrings: true,
  identifierQuotes: '"`',
});

/**
 * The SQL language for CodeMirror. The library takes each `#` for a comment, so it parses a copy of the text
 * with another symbol in operators such as `#>>`.
 */
export const LANGUAGE = DIALECT.language.configure({
  wrap(parse, input, _fragments, ranges) {
    const text = input.read(0, input.length);
    const operators = scan(text).filter((token) => token.kind === 'symbol' && token.text.startsWith('#'));
    if (operators.length === 0) return parse;
    const starts = new Set(operators.map(({ from }) => from));
    const replaced = text.replace(/#/g, (hash, at: number) => (starts.has(at) ? '%' : hash));
    return DIALECT.language.parser.startParse(replaced, [], ranges);
  },
});

const THEME = EditorView.theme({
  '.cm-placeholder': { color: 'var(--ink-3)' },
});

export function sql(currentCatalog: () => Catalog | undefined, run: () => void): Extension {
  async function complete({ state, pos, explicit, view }: CompletionContext) {
    const catalog = currentCatalog();
    if (!catalog || !(explicit || /[\p{L}\p{N}_.]/u.test(state.sliceDoc(pos - 1, pos)))) return null;
    // The columns are a convenience. Without them, the other options still help.
    const found = await suggest(state.doc.toString(), pos, catalog, (source) =>
      catalog.columnsOf(source).catch(() => []),
    );
    // The user may have pressed a button meanwhile, such as Run.
    if (!view?.hasFocus) return null;
    return found && { ...found, validFor: /^[\p{L}\p{N}_]*$/u };
  }

  return [
    LANGUAGE,
    THEME,
    placeholder('SELECT … FROM a topic'),
    completion([complete]),
    Prec.highest(
      keymap.of([
        {
          key: 'Mod-Enter',
          run(view) {
            closeCompletion(view);
            run();
            return true;
          },
        },
      ]),
    ),
  ];
}
