<!-- @component Deletes all records of a topic, or those of one partition before an offset. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { countOffsets } from '../../api/topics';
  import Confirm from '../../components/Confirm.svelte';
  import Field from '../../components/Field.svelte';
  import { formatCount, plural } from '../../format';

  interface Props {
    topic: string;
    partitions: Schemas['Partition'][];
    onchange: () => void;
    onclose: () => void;
  }
  let { topic, partitions, onchange, onclose }: Props = $props();

  let chosen = $state.raw<Schemas['Partition'] | null>(null);
  let before = $derived(chosen?.high_watermark ?? 0);
  const lost = $derived(chosen ? Math.max(0, before - chosen.log_start_offset) : countOffsets(partitions));

  async function truncate() {
    const offsets = chosen
      ? [{ partition: chosen.partition, before }]
      : partitions.map(({ partition, high_watermark }) => ({ partition, before: high_watermark }));
    await unwrap(api.POST('/v1/topics/{topic}/truncate', { params: { path: { topic } }, body: { offsets } }));
    onchange();
  }
</script>

<Confirm
  title="Truncate {topic}"
  name={topic}
  action="Delete {plural(lost, 'record')}"
  disabled={lost === 0}
  onconfirm={truncate}
  {onclose}
>
  <Field label="Partition">
    <select bind:value={chosen}>
      <option value={null}>All partitions</option>
      {#each partitions as entry (entry.partition)}<option value={entry}>
          Partition {entry.partition}
        </option>{/each}
    </select>
  </Field>
  {#if chosen}
    <Field label="Delete before offset">
      <input
        type="number"
        min={chosen.log_start_offset}
        max={chosen.high_watermark}
        required
        bind:value={before}
      />
    </Field>
  {/if}
  <p>
    <b>{formatCount(lost)} of {plural(countOffsets(partitions), 'record')} will be lost.</b> Readers that have not
    read them skip them. You cannot undo this.
  </p>
</Confirm>
