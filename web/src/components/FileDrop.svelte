<!-- @component Takes one file, dropped or chosen. -->
<script lang="ts">
  import Icon from './Icon.svelte';

  let { label, accept, onfile }: { label: string; accept?: string; onfile: (file: File) => void } = $props();
  let dragging = $state(false);

  function take({ currentTarget: input }: { currentTarget: HTMLInputElement }) {
    const file = input.files?.[0];
    if (file) onfile(file);
    input.value = '';
  }
</script>

<label class={{ dragging }}>
  <span class="water"><Icon name="drop" /></span>
  {label}
  <span class="dim">or choose a file</span>
  <input
    type="file"
    {accept}
    onchange={take}
    ondragenter={() => (dragging = true)}
    ondragleave={() => (dragging = false)}
    ondrop={() => (dragging = false)}
  />
</label>

<style>
  label {
    position: relative;
    display: grid;
    justify-items: center;
    padding: 20px 16px 16px;
    border: 1px dashed var(--edge);
    border-radius: 6px;
    background: var(--sheet);
    color: var(--ink-2);
    text-align: center;
  }
  label:hover {
    border-color: var(--water);
  }
  label:has(:focus-visible),
  .dragging {
    outline: 2px solid var(--water);
    outline-offset: -1px;
  }
  .water {
    margin-bottom: 10px;
    scale: 1.5;
  }
  /* The input covers the area, so the browser itself handles the drop. */
  input {
    position: absolute;
    inset: 0;
    width: 100%;
    opacity: 0;
    cursor: pointer;
  }
</style>
