<!-- @component The newest records in the sink of a processor without an aggregate. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { RecentRecords } from '../../api/reads';
  import Loaded from '../../components/Loaded.svelte';
  import PayloadText from '../../components/PayloadText.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import { recordHref } from '../../links';
  import { keyOf, positionOf, valueOf } from '../../records/payload';
  import { Resource } from '../../state/resource.svelte';

  let { topic }: { topic: string } = $props();

  const recent = untrack(() => new RecentRecords(topic, 12));
  const resource = new Resource(() => recent.read(), 1000);
</script>

<Loaded {resource} what="the output">
  {#snippet children(records)}
    {#if records.length === 0}
      <State
        kind="empty"
        title="No records in {topic} yet"
        text="The counts above show how far the records get."
      />
    {:else}
      <Scroller label="Newest records in {topic}">
        <table>
          <thead><tr><th>Record</th><th>Key</th><th>Value</th></tr></thead>
          <tbody>
            {#each records.toReversed() as record (record)}
              <tr>
                <td>
                  <a class="link num" href={recordHref(topic, record.partition, record.offset)}>
                    {positionOf(record)}
                  </a>
                </td>
                <td><PayloadText payload={keyOf(record)} limit={32} /></td>
                <td><PayloadText payload={valueOf(record)} limit={120} /></td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
    {/if}
  {/snippet}
</Loaded>
