<!-- @component Asks for the offset or the time at which the table starts. -->
<script lang="ts">
  import type { Topic } from '../../api/topics';
  import Dialog from '../../components/Dialog.svelte';
  import Field from '../../components/Field.svelte';
  import { formatCount, formatDateTime } from '../../format';
  import type { Query } from '../../links';

  let { topic, onjump, onclose }: { topic: Topic; onjump: (query: Query) => void; onclose: () => void } =
    $props();

  let partition = $state(0);
  let offset = $state<number>();
  let time = $state(formatDateTime(Date.now() - 60_000).replace(' ', 'T'));

  const stored = $derived(topic.partitions.find((entry) => entry.partition === partition));
  const first = $derived(stored?.log_start_offset ?? 0);
  const last = $derived((stored?.high_watermark ?? 0) - 1);

  function jump(event: SubmitEvent, query: Query) {
    event.preventDefault();
    onjump(query);
    onclose();
  }
</script>

<Dialog title="Go to an offset or a time" {onclose}>
  <form onsubmit={(event) => jump(event, { offset: `${partition}:${offset}` })}>
    <Field label="Partition">
      <select bind:value={partition}>
        {#each topic.partitions as entry (entry.partition)}<option value={entry.partition}>
            {entry.partition}
          </option>{/each}
      </select>
    </Field>
    <Field
      label="Offset"
      hint={last < first ? 'The partition is empty' : `${formatCount(first)} to ${formatCount(last)}`}
    >
      <input type="number" min={first} required bind:value={offset} />
    </Field>
    <button class="btn">Go to offset</button>
  </form>
  <form onsubmit={(event) => jump(event, { start: new Date(time).getTime() })}>
    <Field label="Time" hint="In your time zone">
      <input type="datetime-local" step="1" required bind:value={time} />
    </Field>
    <button class="btn">Go to time</button>
  </form>
</Dialog>

<style>
  form {
    display: flex;
    gap: 12px;
  }
  form > :global(div) {
    flex: 1;
  }
  button {
    justify-content: center;
    width: 104px;
    margin-top: 24px;
  }
</style>
