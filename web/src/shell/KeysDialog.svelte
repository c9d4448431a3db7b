<!-- @component The list of keyboard shortcuts. -->
<script lang="ts">
  import Dialog from '../components/Dialog.svelte';

  let { onclose }: { onclose: () => void } = $props();

  const KEYS = {
    'Ctrl K': 'Search everything',
    '/': 'Go to the filter of the page',
    Arrows: 'Move through records and windows, or move an edge of the time range',
    Enter: 'Open',
    'Ctrl Enter': 'Run the SQL in the editor',
    'Ctrl Space': 'Suggest names, in the SQL editor',
    Esc: 'Close',
    Space: 'Pause or resume, in the table of records',
    '?': 'Show this list',
  };
</script>

<Dialog title="Keyboard shortcuts" {onclose}>
  <dl>
    {#each Object.entries(KEYS) as [key, effect] (key)}
      <dt><kbd>{key}</kbd></dt>
      <dd>{effect}</dd>
    {/each}
  </dl>
  <div><button class="btn" onclick={onclose}>Close</button></div>
</Dialog>

<style>
  dl {
    display: grid;
    grid-template-columns: auto 1fr;
    gap: 8px 16px;
  }
</style>
