<!-- @component Reads one stored record and shows it. -->
<script lang="ts">
  import { readRecord } from '../api/topics';
  import { Resource } from '../state/resource.svelte';
  import Loaded from './Loaded.svelte';
  import RecordView from './RecordView.svelte';

  let props: { topic: string; partition: number; offset: number } = $props();

  // The record is read again only if one of the three values changes.
  const { topic, partition, offset } = $derived(props);
  const record = new Resource(() => readRecord(topic, { partition, offset }));
</script>

<Loaded resource={record} what="the record">
  {#snippet children(record)}<RecordView {record} {topic} />{/snippet}
</Loaded>
