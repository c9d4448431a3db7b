<!-- @component Why the store does not work, what that means, and what to do. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import { isStopped, type Store } from '../../api/store';
  import Confirm from '../../components/Confirm.svelte';

  let { store, onchange }: { store: Store; onchange: () => void } = $props();

  let confirming = $state(false);

  async function takeOver() {
    await unwrap(api.POST('/v1/store/take-over'));
    onchange();
  }
</script>

<div class="stack fault">
  <p class="error" role="alert">{store.error}</p>
  {#if isStopped(store)}
    <p class="mid">
      Writes and reads of the records on disk continue. Uploads, reads of older records, backups and Iceberg
      tables wait, and the disks fill meanwhile.
      {#if store.state === 'unavailable'}
        Check the bucket or directory, its keys and the network; the broker retries by itself. If the object
        storage is permanently lost, <code class="nb">levada store forget --accept-loss</code> continues without
        its records.
      {/if}
    </p>
  {/if}
  {#if store.state === 'taken-over'}
    <div class="actions">
      <button class="btn danger" onclick={() => (confirming = true)}>Take back object storage</button>
    </div>
  {/if}
</div>

{#if confirming}
  <Confirm
    title="Take back object storage"
    name="take over"
    action="Stop the uploads of the other cluster"
    onconfirm={takeOver}
    onclose={() => (confirming = false)}
  >
    <p>
      Only one cluster can write to this object storage. <b>
        The other cluster will lose the records that it has only there.
      </b>
      Stop it first.
    </p>
  </Confirm>
{/if}

<style>
  .fault {
    gap: 8px;
    margin-top: 16px;
    overflow-wrap: anywhere;
  }
  .error {
    padding: 8px 12px;
    border-radius: 5px;
    background: var(--fail-fill);
  }
  .error::first-letter {
    text-transform: uppercase;
  }
  .mid {
    max-width: 104ch;
  }
</style>
