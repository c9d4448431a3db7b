<!-- @component How an engine of the user's choice reads the table of a topic. -->
<script lang="ts">
  import type { Topic } from '../../api/topics';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { ENGINES } from './engines';

  let { topic }: { topic: Topic } = $props();

  const choices = Object.entries(ENGINES);
  const engine = $derived(choices.find(([id]) => id === router.query('engine'))?.[1] ?? ENGINES.duckdb);
  const catalog = $derived({
    url: `${location.origin}/iceberg`,
    needsToken: session.login?.required ?? false,
    isDirectory: topic.table?.metadata_location?.startsWith('file:') ?? false,
  });
</script>

<CodeSheet title="Read {topic.name}" text={engine.code(catalog, topic.name)}>
  <nav class="seg" aria-label="Engine">
    {#each choices as [id, choice] (id)}
      <a href={router.withQuery({ engine: id })} aria-current={choice === engine || undefined}>
        {choice.label}
      </a>
    {/each}
  </nav>
</CodeSheet>
<p class="dim">
  The engine reads the files itself, so it needs {catalog.isDirectory
    ? 'the object storage directory at the same path'
    : 'its own keys for the bucket'}.
</p>
