<!-- @component Each partition as a channel: committed records, the gate at the committed offset, and the lag after it. -->
<script lang="ts">
  import PageButtons from '../../components/PageButtons.svelte';
  import { formatAgo, formatCount } from '../../format';
  import { href } from '../../links';
  import { router } from '../../state/router.svelte';
  import { isStuck, lacksStart, memberName, type Diagnosis, type Position } from './ladder';

  let { partitions, selected }: { partitions: Diagnosis[]; selected?: string } = $props();

  const PAGE_SIZE = 12;
  let page = $state(0);
  const shown = $derived(partitions.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE));

  /**
   * The lag as a percentage of the partition, on a square-root scale that keeps a small lag visible in a long
   * partition.
   */
  function lagPercent({ lag, log }: Position): number {
    return lag && 100 * Math.sqrt(lag / (log.last_stable_offset - log.log_start_offset));
  }
</script>

<section>
  {#each shown as diagnosis, index (diagnosis.position.id)}
    {const { id, topic, partition, commit, lag, owner } = $derived(diagnosis.position)}
    {const stuck = $derived(isStuck(diagnosis))}
    {#if topic !== shown[index - 1]?.position.topic}<h2>
        Position in <a class="link" href={href('topics', topic)}>{topic}</a>
      </h2>{/if}
    <a
      class="lane"
      href={router.withQuery({ partition: id, member: undefined })}
      aria-current={id === selected || undefined}
    >
      <b class="num"><span class="hide">Partition</span> {partition}</b>
      <span>
        <small class="offsets num">
          <span class="dim">{commit ? `committed ${formatCount(commit.committed)}` : 'no commit'}</span>
          {#if lag > 0}<b class="wait">
              {lacksStart(diagnosis.position) ? 'up to ' : ''}{formatCount(lag)} waiting
            </b>{:else}<span class="dim"> no lag </span>{/if}
        </small>
        <span class="channel">
          <span class={['lag', { closed: stuck || !owner }]} style:width="{lagPercent(diagnosis.position)}%"
          ></span>
        </span>
      </span>
      <span class="clip">
        {#if owner}
          <b><span class="opt">owned by</span> {memberName(owner)}</b>
          {#if typeof owner.last_fetch_ago_ms === 'number'}<small class={stuck ? 'wait' : 'dim'}>
              fetched {formatAgo(0, owner.last_fetch_ago_ms)}
            </small>{/if}
        {:else}<span class="dim">no owner</span>{/if}
      </span>
    </a>
  {/each}
  <PageButtons bind:page size={PAGE_SIZE} total={partitions.length} what="partitions" />
</section>

<style>
  h2 {
    margin: 12px 0 8px;
    overflow-wrap: anywhere;
  }
  .lane {
    display: grid;
    grid-template-columns: 20px minmax(0, 1fr) clamp(100px, 24%, 180px);
    gap: 16px;
    align-items: end;
    margin-inline: -10px;
    padding: 4px 10px 14px;
    border-radius: 6px;
  }
  .lane:hover,
  .lane[aria-current] {
    background: var(--sheet);
    box-shadow: inset 0 0 0 1px var(--line);
  }
  small {
    display: block;
    font-size: 12px;
    line-height: 16px;
  }
  .offsets {
    display: flex;
    justify-content: space-between;
    margin: 4px 0 8px;
  }
  .channel {
    display: flex;
    justify-content: end;
    height: 20px;
    border-block: 1px solid var(--bank);
    background: var(--water-fill);
  }
  .lag {
    position: relative;
    background: var(--wait-fill);
    transition: width var(--calm) var(--ease);
  }
  .lag::before {
    content: '';
    position: absolute;
    inset: -7px auto -7px -2px;
    width: 3px;
    border-block: 6px solid var(--water);
    border-radius: 2px;
  }
  .closed::before {
    width: 4px;
    border: 0;
    background: var(--wait-mark);
  }
</style>
