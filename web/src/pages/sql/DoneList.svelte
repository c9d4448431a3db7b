<!-- @component The statements that have run, with links to what they made. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Icon from '../../components/Icon.svelte';
  import { formatCount, plural } from '../../format';
  import { href } from '../../links';

  let { lines }: { lines: Schemas['SqlLine'][] } = $props();
</script>

{#if lines.length > 0}
  <ul aria-label="Statements that have run">
    {#each lines as { statement = '', name, topic, processors, rows, change, rebuilt_tables = [] }, index (index)}
      {const exists = $derived(!/^(DROP|TERMINATE)/.test(statement))}
      {const processor = $derived(processors?.at(-1))}
      <li class="actions">
        <span class="water"><Icon name="check" /></span>
        <code>{statement} <b>{name}</b></code>
        {#if change}<span class="mid">{change}</span>{/if}
        {#if rows !== undefined}<span class="mid">{plural(rows, 'record')} written</span>{/if}
        {#each rebuilt_tables as { name: table, added, changed, removed } (table)}
          <span class="mid">
            {table}: {plural(added, 'row')} added, {formatCount(changed)} changed, {formatCount(removed)} removed
          </span>
        {/each}
        {#if exists && topic}<a class="link" href={href('topics', topic)}>Open the topic</a>{/if}
        {#if exists && processor}<a class="link" href={href('processors', processor)}>Open the query</a>{/if}
      </li>
    {/each}
  </ul>
{/if}

<style>
  li {
    gap: 0 12px;
    line-height: 26px;
    overflow-wrap: anywhere;
  }
</style>
