<!-- @component The offsets and state of each partition. It changes their number and truncates them. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { countOffsets, whyUnavailable, type Topic } from '../../api/topics';
  import Dialog from '../../components/Dialog.svelte';
  import Field from '../../components/Field.svelte';
  import Problem from '../../components/Problem.svelte';
  import Replicas from '../../components/Replicas.svelte';
  import { formatBytes, formatCount, plural } from '../../format';
  import { href, manualHref, moduleHref } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import TruncateDialog from './TruncateDialog.svelte';

  let { topic, onchange }: { topic: Topic; onchange: () => void } = $props();

  const resize = new Action();
  let resizing = $state(false);
  let count = $state(1);
  let acceptsLoss = $state(false);
  /** The partitions as they were when the dialog opened: records that arrive later are not deleted. */
  let truncating = $state.raw<Schemas['Partition'][]>();
  const isOnSeveralNodes = $derived(new Set(topic.partitions.flatMap(({ replicas }) => replicas)).size > 1);
  const partitioner = $derived(/^module:(.+)/.exec(topic.effective_config.partitioner)?.[1]);
  const hasRows = $derived(
    topic.effective_config['cleanup.policy'].includes('compact') && countOffsets(topic.partitions) > 0,
  );
  const largest = $derived(Math.max(1, ...topic.partitions.map((partition) => countOffsets([partition]))));

  function startResize() {
    count = topic.partition_count;
    acceptsLoss = false;
    resizing = true;
  }

  async function saveCount(event: SubmitEvent) {
    event.preventDefault();
    await resize.run(async () => {
      await unwrap(
        api.PATCH('/v1/topics/{topic}', {
          params: { path: { topic: topic.name } },
          body: { partitions: count, accept_loss: acceptsLoss },
        }),
      );
      resizing = false;
      onchange();
    });
  }
</script>

<div class="stack tab">
  {#if partitioner}
    <p>
      This topic uses the partitioner <a class="link" href={moduleHref(partitioner)}>{partitioner}</a>, which
      <a class="link" href="{manualHref('broker/docs/use/partitioners.md')}#which-clients-are-affected">
        Kafka producers bypass
      </a>. You can change it under
      <a class="link" href={href('topics', topic.name, { tab: 'settings' })}>Settings</a>.
    </p>
  {/if}
  <div class="sheet wide">
    <table aria-label="Partitions">
      <thead>
        <tr>
          <th>Partition</th><th class="opt">Stored offsets</th><th class="num">Start</th><th class="num opt">
            Last stable
          </th><th class="num">End</th><th class="num">On disk</th>{#if isOnSeveralNodes}<th>
              Replicas on nodes
            </th>{/if}<th>State</th>
        </tr>
      </thead>
      <tbody>
        {#each topic.partitions as entry (entry.partition)}
          {const blocked = $derived(entry.high_watermark - entry.last_stable_offset)}
          {const failure = $derived(whyUnavailable(entry) ?? entry.compaction?.error?.reason)}
          <tr>
            <td>
              <a
                href={href('topics', topic.name, { offset: `${entry.partition}:${entry.log_start_offset}` })}
              >
                <b>Partition {entry.partition}</b>
              </a>
            </td>
            <td class="share opt">
              <div class="num" style:width="{(100 * countOffsets([entry])) / largest}%">
                {formatCount(countOffsets([entry]))}
              </div>
            </td>
            <td class="num">{formatCount(entry.log_start_offset)}</td>
            <td class="num opt">{formatCount(entry.last_stable_offset)}</td>
            <td class="num">{formatCount(entry.high_watermark)}</td>
            <td class="num">{formatBytes(entry.size_bytes)}</td>
            {#if isOnSeveralNodes}<td><Replicas partition={entry} /></td>{/if}
            <td>
              <i class={['dot', { f: failure, w: blocked, off: entry.state === 'retiring' }]}></i>
              {#if failure}<span class="fail">{failure}</span>{:else if blocked}<a
                  class="wait"
                  href={href('transactions')}
                >
                  a transaction blocks {plural(blocked, 'offset')}
                </a>{:else}{entry.state}{/if}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  </div>
  {#if !topic.internal}
    <div class="actions">
      <button class="btn" onclick={startResize}>Change the number of partitions</button>
      <button class="btn danger" onclick={() => (truncating = topic.partitions)}>Truncate</button>
    </div>
  {/if}
</div>

{#if resizing}
  <Dialog title="Change the number of partitions" onclose={() => (resizing = false)}>
    <form class="stack" onsubmit={saveCount}>
      <Field label="Partitions"><input type="number" min="1" required bind:value={count} /></Field>
      <p class="mid">
        No record is lost. New records of a key can go to another partition than its old records, so readers
        can see them out of order.
        {#if count < topic.partition_count}Removed partitions stay readable until retention has emptied them.{/if}
      </p>
      {#if hasRows}
        <label class="check">
          <input type="checkbox" required bind:checked={acceptsLoss} />
          I accept that deleted rows of this compacted topic can reappear
        </label>
      {/if}
      <Problem error={resize.error} />
      <div class="actions">
        <button class="btn go">Use {plural(count, 'partition')}</button>
        <button class="btn" type="button" onclick={() => (resizing = false)}>Cancel</button>
      </div>
    </form>
  </Dialog>
{/if}
{#if truncating}<TruncateDialog
    topic={topic.name}
    partitions={truncating}
    {onchange}
    onclose={() => (truncating = undefined)}
  />{/if}

<style>
  .tab {
    margin-top: 24px;
  }
  .share {
    width: 36%;
  }
  .share div {
    border-block: 1px solid var(--bank);
    background: var(--water-fill);
    font-size: 12px;
    line-height: 18px;
    text-indent: 8px;
  }
  .dot {
    margin-right: 4px;
  }
</style>
