<!-- @component The log of a module or processor, newest line first. It reads only the lines that it does not have. -->
<script lang="ts">
  import type { Schemas } from '../api/client';
  import { plural } from '../format';
  import { Resource } from '../state/resource.svelte';
  import Loaded from './Loaded.svelte';
  import LogLines from './LogLines.svelte';
  import State from './State.svelte';

  let { read }: { read: (query: { from: number; limit: number }) => Promise<Schemas['ProcessorLog']> } =
    $props();

  const LINES_MAX = 1000;
  let known: Schemas['ProcessorLogLine'][] = [];

  const log = new Resource(async () => {
    // The last known line is read again. If it is gone or different, the broker may have restarted and counts from 0.
    const last = known.at(-1);
    const page = await read({ from: last?.number ?? 0, limit: LINES_MAX });
    const continues = !last || page.lines[0]?.timestamp === last.timestamp;
    known = continues
      ? [...known.slice(0, -1), ...page.lines].slice(-LINES_MAX)
      : (await read({ from: 0, limit: LINES_MAX })).lines;
    return { lines: known, dropped: page.dropped };
  }, 2000);
</script>

<Loaded resource={log} what="the log">
  {#snippet children({ lines, dropped })}
    {#if lines.length > 0}
      <LogLines {lines} />
    {:else}
      <State
        kind="empty"
        title="The log is empty"
        text="Errors and the lines that modules write appear here. The broker keeps them until it stops."
      />
    {/if}
    {#if dropped > 0}<p class="dim">The broker did not keep {plural(dropped, 'other line')}.</p>{/if}
  {/snippet}
</Loaded>
