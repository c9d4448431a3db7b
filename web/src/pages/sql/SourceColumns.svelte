<!-- @component The columns of a stream, a table or a view, or the fields of a topic's last records. -->
<script lang="ts">
  import Problem from '../../components/Problem.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import type { Catalog, Source } from './catalog';
  import { selectAll } from './text';

  let { catalog, source }: { catalog: Catalog; source: Source } = $props();

  const columns = new Resource(() => catalog.columnsOf(source));
</script>

<div class="columns">
  <Problem error={columns.error} />
  <ul class="mono" aria-label="Columns of {source.name}">
    {#each columns.value ?? [] as { name, type, key }, index (index)}
      <li title="{name} {type}">
        <span class="clip mid">{name}</span> <small class="clip dim">{type}{key ? ' KEY' : ''}</small>
      </li>
    {/each}
  </ul>
  <p class="actions">
    <a class="link" href={href('sql', undefined, { sql: selectAll(source.name) })}>Query</a>
    {#if source.topic}<a class="link" href={href('topics', source.topic)}>Open the topic</a>{/if}
  </p>
</div>

<style>
  .columns {
    margin: 2px 0 6px;
    padding-left: 12px;
    border-left: 1px solid var(--line-2);
  }
  li {
    display: flex;
    justify-content: space-between;
    gap: 8px;
  }
  small {
    flex: none;
    max-width: 50%;
    font-size: 10px;
  }
  p {
    gap: 0 16px;
    font-size: 12px;
    line-height: 24px;
  }
</style>
