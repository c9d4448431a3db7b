<!-- @component Restores one topic from a backup, and shows what the new topic has and lacks. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Dialog from '../../components/Dialog.svelte';
  import Field from '../../components/Field.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import Problem from '../../components/Problem.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Time from '../../components/Time.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatCount, formatDateTime } from '../../format';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';

  let { backups, onclose }: { backups: Schemas['StoredBackup'][]; onclose: () => void } = $props();

  const PAGE_SIZE = 5;
  const request = new Action();
  let topic = $state('');
  let newName = $state('');
  let backup = $state('');
  let keepExpired = $state(false);
  let skipDamaged = $state(false);
  let page = $state(0);
  let restored = $state.raw<Schemas['RestoredTopic']>();

  const nameError = $derived(
    request.error?.problem?.code === 'topic-exists' ? request.error.message : request.error?.at('/new_name'),
  );

  function restore(event: SubmitEvent) {
    event.preventDefault();
    const body = {
      topic,
      new_name: newName || undefined,
      backup: backup || undefined,
      keep_expired: keepExpired,
      skip_damaged: skipDamaged,
    };
    void request.run(async () => {
      restored = await unwrap(api.POST('/v1/store/restore-topic', { body }));
    });
  }
</script>

<Dialog title="Restore a topic" {onclose}>
  {#if restored}
    <p role="status">
      <b>{restored.topic}</b> has the records of {restored.source} up to <Time ms={restored.time} />, from the
      backup <code>{restored.backup}</code>.
    </p>
    <Warnings causes={restored.warnings} />
    {#if restored.group_offsets.length > 0}
      {const shown = $derived(restored.group_offsets.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE))}
      <p>Groups have no offsets in the new topic. At the backup, they had these:</p>
      <Scroller label="Offsets in the backup">
        <table>
          <thead>
            <tr><th>Group</th><th class="num">Partition</th><th class="num">Offset</th></tr>
          </thead>
          <tbody>
            {#each shown as { group, partition, offset }, index (index)}
              <tr>
                <td>{group}</td>
                <td class="num">{partition}</td>
                <td class="num">{formatCount(offset)}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
      <PageButtons bind:page size={PAGE_SIZE} total={restored.group_offsets.length} what="offsets" />
    {/if}
    <div class="actions">
      <a class="btn go" href={href('topics', restored.topic)} {@attach (link) => link.focus()}>
        Open the topic
      </a>
      <button class="btn" onclick={onclose}>Close</button>
    </div>
  {:else}
    <form class="stack" onsubmit={restore}>
      <Field label="Topic" hint="Its name in the backup">
        <input required autocomplete="off" spellcheck="false" bind:value={topic} />
      </Field>
      <Field label="New name" hint="Without it, the topic gets its old name" error={nameError}>
        <input autocomplete="off" spellcheck="false" bind:value={newName} />
      </Field>
      <Field label="Backup">
        <select bind:value={backup}>
          <option value="">The newest that has the topic</option>
          {#each backups as { id, time } (id)}<option value={id}>{formatDateTime(time)}, {id}</option>{/each}
        </select>
      </Field>
      <label class="check">
        <input type="checkbox" bind:checked={keepExpired} />Keep expired records: no time limit for the new
        topic
      </label>
      <label class="check">
        <input type="checkbox" bind:checked={skipDamaged} />Skip damaged objects: readers get a gap
      </label>
      {#if !nameError}<Problem error={request.error} />{/if}
      <p class="mid" role="status">{request.busy ? 'Copying the records. Keep this dialog open.' : ''}</p>
      <div class="actions">
        <button class="btn go" disabled={request.busy}>Restore topic</button>
        <button class="btn" type="button" disabled={request.busy} onclick={onclose}>Cancel</button>
      </div>
    </form>
  {/if}
</Dialog>

<style>
  p {
    overflow-wrap: anywhere;
  }
</style>
