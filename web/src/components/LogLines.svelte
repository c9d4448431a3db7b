<!-- @component Lines of a log, newest first. -->
<script lang="ts">
  import type { Schemas } from '../api/client';
  import Scroller from './Scroller.svelte';
  import Time from './Time.svelte';

  /** A log line. The lines of a dry run have no timestamp. */
  type Line = Pick<Schemas['ProcessorLogLine'], 'level' | 'message'> & { timestamp?: number };

  let { lines }: { lines: Line[] } = $props();

  const COLOURS = { debug: 'dim', info: 'mid', warn: 'wait', error: 'fail' };
</script>

<Scroller label="Log" maxHeight="480px">
  <ol>
    {#each lines.toReversed() as line (line)}
      <li>
        <span class="dim">
          {#if line.timestamp}<Time ms={line.timestamp} />{/if}
        </span>
        <span class={COLOURS[line.level]}>{line.level}</span>
        <pre>{line.message}</pre>
      </li>
    {/each}
  </ol>
</Scroller>

<style>
  li {
    display: grid;
    grid-template-columns: auto 40px minmax(0, 1fr);
    gap: 12px;
    padding: 4px 12px;
  }
  li + li {
    border-top: 1px solid var(--line);
  }
</style>
