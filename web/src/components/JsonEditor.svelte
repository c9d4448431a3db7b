<!-- @component Edits JSON as text; a dropped file replaces it. `label` is for screen readers; `error` is shown below the editor. -->
<script lang="ts">
  import type { EditorView } from '@codemirror/view';
  import { readText } from '../records/file';
  import { Action } from '../state/resource.svelte';

  let {
    value = $bindable(),
    label,
    rows = 8,
    error,
  }: { value: string; label: string; rows?: number; error?: string } = $props();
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
    void import('./codemirror').then(({ createEditor }) => {
      if (host.isConnected) view = createEditor(host, label, value, change, open);
    });
    return () => view?.destroy();
  }

  $effect(() => {
    if (view && !view.state.toText(value).eq(view.state.doc)) {
      view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: value } });
    }
  });
</script>

<div>
  <div
    class={['editor', { invalid: error }]}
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
