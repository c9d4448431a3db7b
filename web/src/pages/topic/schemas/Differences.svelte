<!-- @component The text of a schema. With `other`, it marks the lines that this version has added and removed. -->
<script lang="ts">
  import Scroller from '../../../components/Scroller.svelte';
  import { formatCount, plural } from '../../../format';
  import { compareLines, formatSchema, type Run } from './lines';
  import type { Version } from './subject';

  let { text, other }: { text: string; other?: Version } = $props();

  const MARKS = { same: ' ', added: '+', removed: '-' };
  const ELEMENTS = { same: 'span', added: 'ins', removed: 'del' };
  /** The number of lines shown at each end of a longer run of equal lines. */
  const CONTEXT_LINES = 12;

  const runs = $derived(compareLines(other ? formatSchema(other) : text, text));

  function count(kind: Run['kind']): number {
    return runs.reduce((sum, run) => sum + (run.kind === kind ? run.lines.length : 0), 0);
  }

  function show({ kind, lines }: Run): string {
    const hidden = runs.length > 1 && kind === 'same' ? lines.length - 2 * CONTEXT_LINES : 0;
    const shown =
      hidden > 1 ? lines.toSpliced(CONTEXT_LINES, hidden, `… ${formatCount(hidden)} equal lines`) : lines;
    return shown.map((line) => `${MARKS[kind]} ${line}`).join('\n');
  }
</script>

<Scroller label="Schema" maxHeight="70vh">
  <pre>{#each runs as run, index (index)}<svelte:element this={ELEMENTS[run.kind]} class="run"
        >{show(run)}</svelte:element
      >{/each}</pre>
</Scroller>
{#if other}
  <p class="mid" role="status">
    {#if count('added') + count('removed') === 0}Version {other.version} has the same text.
    {:else}Compared with version {other.version}: {plural(count('added'), 'line')} added, {formatCount(
        count('removed'),
      )} removed.{/if}
  </p>
{/if}

<style>
  pre {
    padding: 12px 0;
  }
  .run {
    display: block;
    padding: 0 12px;
    text-decoration: none;
  }
  ins {
    background: var(--water-fill);
  }
  del {
    background: var(--wait-fill);
  }
</style>
