<!-- @component Whether object storage is intact: its bad objects and failed uploads, and the buttons that check and repair it. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import type { Store } from '../../api/store';
  import PageButtons from '../../components/PageButtons.svelte';
  import Problem from '../../components/Problem.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Time from '../../components/Time.svelte';
  import { formatBytes, formatCount, plural } from '../../format';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';

  let { store, onchange }: { store: Store; onchange: () => void } = $props();

  interface Fault {
    topic: string | undefined;
    partition: number | undefined;
    what: string;
    why: string;
    path?: string;
  }

  const PAGE_SIZE = 5;
  const KINDS: Record<Schemas['ObjectKind'], string> = {
    records: 'Records',
    manifest: 'Manifest',
    table: 'File of the table',
    module: 'Module',
    backup: 'Backup',
  };
  const action = new Action();
  let page = $state(0);
  let result = $state.raw<Schemas['StoreCheck']>();

  const faults = $derived<Fault[]>([
    ...store.bad_objects.map(describeObject),
    ...store.failed_uploads.map(({ topic, partition, node, error }) => ({
      topic,
      partition,
      what: `Upload of node ${node}`,
      why: error,
    })),
  ]);

  function describeObject(object: Schemas['BadObject']): Fault {
    const { topic, partition, kind, path, cause, start_offset: start, end_offset: end } = object;
    const offsets =
      start === undefined || end === undefined
        ? ''
        : `, offsets ${formatCount(start)} to ${formatCount(end - 1)}`;
    const repairError = result?.bad_objects.find((bad) => bad.path === path)?.repair_error;
    return {
      topic,
      partition,
      path,
      what: KINDS[kind] + offsets,
      why: repairError ? `${cause}; not repaired: ${repairError}` : cause,
    };
  }

  function describeResult({ objects, bytes, bad_objects: bad, repaired }: Schemas['StoreCheck']): string {
    const checked = `Checked ${plural(objects, 'object')} (${formatBytes(bytes)})`;
    const found = bad.length > 0 ? `${formatCount(bad.length)} bad` : 'all are intact';
    return `${checked}${repaired.length > 0 ? `, and repaired ${formatCount(repaired.length)}` : ''}: ${found}.`;
  }

  function verify(query: { read?: boolean; repair?: boolean }) {
    void action.run(async () => {
      result = undefined;
      result = await unwrap(api.POST('/v1/store/verify', { params: { query } }));
      page = 0;
      onchange();
    });
  }
</script>

<section>
  <div class="head">
    <h2>Check</h2>
    <span class="dim">
      {#if store.checked_at}Checked <Time ms={store.checked_at} ago />.{:else}Not checked yet.{/if}
      {#if store.swept_at}Garbage collection ran <Time ms={store.swept_at} ago />.{/if}
    </span>
  </div>
  {#if faults.length > 0}
    <Scroller label="Problems in object storage">
      <table>
        <thead>
          <tr>
            <th>Topic</th><th class="num">Partition</th><th>What</th><th>Why</th><th class="opt">Object</th>
          </tr>
        </thead>
        <tbody>
          {#each faults.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as { topic, partition, what, why, path }, index (index)}
            <tr>
              <td>
                {#if topic}<a href={href('topics', topic, { tab: 'storage' })}><b>{topic}</b></a>{/if}
              </td>
              <td class="num">{partition}</td>
              <td>{what}</td>
              <td class="why prose fail">{why}</td>
              <td class="path clip opt mid" title={path}><code>{path}</code></td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    <PageButtons bind:page size={PAGE_SIZE} total={faults.length} what="problems" />
  {/if}
  <div class="stack below">
    {#if store.sweep_error}<p class="wait">The last garbage collection failed: {store.sweep_error}</p>{/if}
    <div class="actions">
      {#if store.bad_objects.length > 0}
        <button class="btn go" disabled={action.busy} onclick={() => verify({ repair: true })}>
          Repair from the disks
        </button>
      {/if}
      <button class="btn" disabled={action.busy} onclick={() => verify({})}>Check names and sizes</button>
      <button class="btn" disabled={action.busy} onclick={() => verify({ read: true })}>
        Read all bytes
      </button>
      <span class="result mid" role="status">
        {action.busy ? 'Checking…' : result && describeResult(result)}
      </span>
    </div>
    <Problem error={action.error} />
  </div>
</section>

<style>
  .why {
    width: 30%;
  }
  .path {
    width: 30%;
    max-width: 0;
  }
  .below {
    gap: 8px;
    margin-top: 12px;
    overflow-wrap: anywhere;
  }
  .result {
    align-self: center;
  }
</style>
