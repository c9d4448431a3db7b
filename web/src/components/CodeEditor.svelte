<!-- @component Edits JSON or another language as text. A dropped file replaces it. -->
<script lang="ts">
  import type { Extension } from '@codemirror/state';
  import type { EditorView } from '@codemirror/view';
  import { readText } from '../records/file';
  import { Action } from '../state/resource.svelte';

  interface Props {
    value: string;
    /** The name of the editor for screen readers. */
    label: string;
    rows?: number;
    /** An error message to show below the editor. */
    error?: string;
    /** Loads a language other than JSON. */
    language?: () => Promise<Extension>;
    /** The range of the text to mark as wrong. */
    marked?: { from: number; to: number };
    /** The line to mark as wrong, counted from 1. Unlike `marked`, it does not move the cursor. */
    markedLine?: number;
  }
  let { value = $bindable(), label, rows = 8, error, language, marked, markedLine }: Props = $props();
  let codemirror: typeof import('./codemirror');
  let view = $state.raw<EditorView>();

  const opening = new Action();

  function change(text: string) {
    value = text;
    opening.error = undefined;
  }

  function open(file: File) {
    void opening.run(async () => (value = await readText(file)));
  }

  function mountEditor(host: HTMLElement) {
    void Promise.all([import('./codemirror'), language?.()]).then(([loaded, extension]) => {
      codemirror = loaded;
      if (host.isConnected) view = loaded.createEditor(host, label, value, change, open, extension);
    });
    return () => view?.destroy();
  }

  $effect(() => {
    if (view && !view.state.toText(value).eq(view.state.doc)) {
      view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: value } });
    }
  });

  $effect(() => {
    if (view && markedLine) codemirror.markLine(view, markedLine);
    else if (view) codemirror.mark(view, marked);
  });
</script>

<div>
  <div
    class={['editor', { invalid: error ?? marked }]}
    style:--editor-height="{rows * 20 + 16}px"
    {@attach mountEditor}
  ></div>
  <p class="fail" aria-live="polite">{opening.error?.message ?? error}</p>
</div>

<style>
  .editor {
    box-sizing: content-box;
    min-height: var(--editor-height);
    border: 1px solid var(--edge);
    border-radius: 5px;
    background: var(--sheet);
  }
  .editor:focus-within {
    outline: 2px solid var(--water);
    outline-offset: -1px;
  }
  .invalid {
    border-color: var(--fail-mark);
  }
  p {
    margin-top: 4px;
    font-size: 12px;
  }
</style>
