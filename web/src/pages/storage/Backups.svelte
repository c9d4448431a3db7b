<!-- @component The backups in the store, what they lack, and how to restore a topic or the cluster. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import type { Store } from '../../api/store';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Time from '../../components/Time.svelte';
  import { formatBytes, formatSome, quoteForShell } from '../../format';
  import { Resource } from '../../state/resource.svelte';
  import RestoreTopicDialog from './RestoreTopicDialog.svelte';

  let { store }: { store: Store } = $props();

  const PAGE_SIZE = 5;
  let page = $state(0);
  let restoring = $state(false);

  // A list reads from the store, so only a new backup loads it again.
  const newest = $derived(store.last_backup?.id);
  const resource = new Resource(() => {
    void newest;
    return unwrap(api.GET('/v1/store/backups'));
  });
  const dryRun = $derived(
    [
      'levada store restore --dry-run',
      `--store-url ${quoteForShell(store.url)}`,
      `--store-id ${store.id}`,
    ].join(' \\\n  '),
  );
  const untiered = $derived(store.topics_without_tier);
</script>

<section>
  <div class="head">
    <h2>Backups</h2>
    <span class="dim">Backups contain no tokens or keys.</span>
  </div>
  <Loaded {resource} what="the backups">
    {#snippet children({ backups })}
      {#if backups.length === 0}
        <State
          kind="empty"
          title="No backup yet"
          text="A backup contains the records of topics with tiered storage, and all settings, modules, processors with their state, grants and offsets."
        />
      {:else}
        <Scroller label="Backups">
          <table>
            <thead>
              <tr><th>Made</th><th>Age</th><th class="opt">Id</th><th class="num">Metadata</th></tr>
            </thead>
            <tbody>
              {#each backups.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as { id, time, bytes } (id)}
                <tr>
                  <td><b><Time ms={time} /></b></td>
                  <td class="mid"><Time ms={time} ago /></td>
                  <td class="id clip opt mid" title={id}><code>{id}</code></td>
                  <td class="num">{formatBytes(bytes)}</td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
        <PageButtons bind:page size={PAGE_SIZE} total={backups.length} what="backups" />
        <div class="stack restore">
          {#if untiered.length > 0}
            <p class="wait">
              No backup has the records of {formatSome(untiered)}, because {untiered.length === 1
                ? 'it has'
                : 'they have'} no tiered storage.
            </p>
          {/if}
          <div class="actions">
            <button class="btn" onclick={() => (restoring = true)}>Restore a topic</button>
          </div>
          <CodeSheet title="Check what a restore would lose" text={dryRun} />
          {#if store.url.startsWith('s3:')}
            <p class="dim">It needs the keys of the bucket, and the broker's endpoint and region.</p>
          {/if}
        </div>
      {/if}
    {/snippet}
  </Loaded>
</section>

{#if restoring}
  <RestoreTopicDialog backups={resource.value?.backups ?? []} onclose={() => (restoring = false)} />
{/if}

<style>
  .id {
    width: 45%;
    max-width: 0;
  }
  .restore {
    gap: 8px;
    margin-top: 12px;
    overflow-wrap: anywhere;
  }
</style>
