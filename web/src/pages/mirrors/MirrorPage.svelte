<!-- @component One mirror: its state, the progress of its copy, what its database lacks, and its tables. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import type { Mirror } from '../../api/lists';
  import Figures, { type Figure } from '../../components/Figures.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import Time from '../../components/Time.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatBytes, formatCount, formatDuration, plural } from '../../format';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import Controls from './Controls.svelte';
  import Findings from './Findings.svelte';
  import {
    databaseOf,
    DEFAULT_PUBLICATION,
    describeProgress,
    expectedRows,
    formatLag,
    statusOf,
  } from './mirror';
  import MirrorDialog from './MirrorDialog.svelte';
  import Tables from './Tables.svelte';

  let { name }: { name: string } = $props();

  const resource = new Resource(
    () => unwrap(api.GET('/v1/mirrors/{mirror}', { params: { path: { mirror: name } } })),
    1000,
  );

  function figuresOf(mirror: Mirror): Figure[] {
    const { lag_ms, held_wal_bytes, tables, position } = mirror.status;
    const ready = tables.filter(({ state }) => state === 'ready');
    return [
      ['Tables', formatCount(ready.length), `of ${formatCount(tables.length)} ready`],
      ['Lag', formatLag(mirror), lag_ms === null ? '' : 'behind the database'],
      held_wal_bytes === null
        ? ['Held WAL', '–']
        : ['Held WAL', formatBytes(held_wal_bytes), 'in the database'],
      ['Last commit', position ?? '–'],
    ];
  }

  function warningsOf({ status: { tables, findings } }: Mirror): string[] {
    const warnings = tables.flatMap((table) => table.warnings);
    return warnings.filter((warning) => !findings.some(({ detail }) => detail === warning));
  }

  function closeEditor() {
    router.setQuery({ edit: undefined }, { replace: true });
    resource.refresh();
  }
</script>

<PageTitle title={resource.value ? statusOf(resource.value).title : name}>
  {#if resource.value}
    {const { document, owner, status } = $derived(resource.value)}
    {const { kind, reason } = $derived(statusOf(resource.value))}
    <p class={kind === 'failed' ? 'fail' : 'wait'} role="status">{reason}</p>
    <div class="facts">
      <span>database <b>{databaseOf(resource.value)}</b></span>
      <span>publication <b>{document.publication ?? DEFAULT_PUBLICATION}</b></span>
      {#if document.prefix}<span>prefix <b>{document.prefix}</b></span>{/if}
      {#if status.slot}<span>slot <b>{status.slot}</b></span>{/if}
      {#if session.login?.required}<span>owner <b>{owner}</b></span>{/if}
    </div>
  {/if}
  {#snippet actions()}
    {#if resource.value}<Controls mirror={resource.value} onchange={() => resource.refresh()} />{/if}
  {/snippet}
</PageTitle>

<Loaded {resource} what="the mirror">
  {#snippet children(mirror)}
    {const { copy, findings, tables } = $derived(mirror.status)}
    <section><Figures figures={figuresOf(mirror)} /></section>
    {#if copy?.ended_at === null}
      {const expected = $derived(expectedRows(copy))}
      <section class="copy" aria-label="Copy">
        <div class="head">
          <h2>Copying</h2>
          <span class="mid">{copy.cause}, begun <Time ms={copy.started_at} ago /></span>
        </div>
        {#if expected}
          <progress aria-label="Copied rows" value={copy.rows} max={expected}></progress>
        {:else}
          <progress aria-label="Copied tables" value={copy.tables_done} max={copy.tables}></progress>
        {/if}
        <p class="mid">It has read {describeProgress(copy)}.</p>
      </section>
    {/if}
    {#if findings.length > 0}<section><Findings {findings} /></section>{/if}
    <Warnings causes={warningsOf(mirror)} />
    {#if tables.length > 0}
      <section>
        <div class="head">
          <h2>Tables</h2>
          {#if copy?.ended_at}
            <span class="dim">
              The last copy found {plural(copy.differences, 'difference')} in {formatDuration(
                copy.ended_at - copy.started_at,
              )},
              <Time ms={copy.ended_at} ago />
            </span>
          {/if}
        </div>
        <Tables {tables} />
      </section>
    {:else if mirror.status.state === 'following'}
      <State
        kind="empty"
        title="The publication has no tables"
        text="Add one with ALTER PUBLICATION … ADD TABLE. The mirror then copies it."
      />
    {/if}
    {#if router.query('edit')}<MirrorDialog {mirror} onclose={closeEditor} />{/if}
  {/snippet}
</Loaded>

<style>
  .facts,
  p {
    overflow-wrap: anywhere;
  }
  progress {
    display: block;
    width: 100%;
    margin-block: 8px;
  }
</style>
