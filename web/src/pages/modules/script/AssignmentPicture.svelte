<!-- @component The members of a group with their partitions and lag: now, after one joins, and after one leaves. -->
<script lang="ts">
  import Figures, { type Figure } from '../../../components/Figures.svelte';
  import Meter from '../../../components/Meter.svelte';
  import PageButtons from '../../../components/PageButtons.svelte';
  import Scroller from '../../../components/Scroller.svelte';
  import { groupBy } from '../../../collections';
  import { formatCount, plural } from '../../../format';
  import { router } from '../../../state/router.svelte';
  import type { Assignment, Share } from './assignments';

  interface Props {
    now: Assignment;
    joined?: Assignment;
    left?: Assignment;
    leaving: string;
    /** Whether the members are real, and currently own partitions. */
    isReal: boolean;
  }
  let { now, joined, left, leaving, isReal }: Props = $props();

  const PAGE_SIZE = 12;
  const PARTITIONS_MAX = 100;

  let page = $state(0);
  const cases = $derived([
    { id: 'now', label: 'Now', assignment: now },
    { id: 'joins', label: 'One joins', assignment: joined },
    { id: 'leaves', label: 'One leaves', assignment: left },
  ]);
  const current = $derived(cases.find(({ id, assignment }) => assignment && id === router.query('case')));
  const shown = $derived(current?.assignment ?? now);
  const largestLag = $derived(Math.max(...shown.shares.map(({ lag }) => lag)));
  const ofLeaving = $derived(now.shares.find(({ name }) => name === leaving)?.partitions.length ?? 0);
  const figures: Figure[] = $derived([
    isReal
      ? describe('Moves from today', now)
      : ['Largest lag', formatCount(Math.max(...now.shares.map(({ lag }) => lag)))],
    describe('Moves if one joins', joined, joined?.shares.at(-1)?.partitions.length),
    describe('Moves if one leaves', left, ofLeaving),
  ]);

  /**
   * Describes how many partitions an assignment moves. `needed` counts the moves to the new member, or from
   * the member that leaves.
   */
  function describe(name: string, assignment?: Assignment, needed = Infinity): Figure {
    if (!assignment) return [name, '–'];
    const needless = assignment.moved - needed;
    return [name, formatCount(assignment.moved), needless > 0 ? `${formatCount(needless)} needless` : ''];
  }

  function titleOf({ topic, partition, lag, from }: Share['partitions'][number]): string {
    const behind = lag === undefined ? 'unknown lag' : `lag ${formatCount(lag)}`;
    return `${topic} ${partition}, ${behind}${from === undefined ? '' : `, moves from ${from}`}`;
  }
</script>

<Figures {figures} />

<div class="actions">
  <div class="seg" role="group" aria-label="Case">
    {#each cases as { id, label, assignment } (id)}
      <button
        aria-pressed={assignment === shown}
        disabled={!assignment}
        onclick={() => router.setQuery({ case: id }, { replace: true })}
      >
        {label}
      </button>
    {/each}
  </div>
  {#if shown === left}
    <select
      aria-label="Member that leaves"
      value={leaving}
      onchange={(event) => router.setQuery({ leaving: event.currentTarget.value }, { replace: true })}
    >
      {#each now.shares as { name } (name)}<option>{name}</option>{/each}
    </select>
  {/if}
  <span class="legend mid">
    <span class="chip moved" aria-hidden="true">→</span> comes from another member
  </span>
</div>

<div>
  <Scroller label="Members">
    <table>
      <thead><tr><th class="member">Member</th><th>Partitions</th><th class="lag">Lag</th></tr></thead>
      <tbody>
        {#each shown.shares.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as { name, partitions, lag }, index (index)}
          <tr>
            <td class="clip" title={name}><b>{name}</b></td>
            <td class="prose">
              {#each groupBy(partitions.slice(0, PARTITIONS_MAX), ({ topic }) => topic) as [topic, own] (topic)}
                <div class="partitions">
                  {#if shown.after.topics.length > 1}<span class="dim">{topic}</span>{/if}
                  {#each own as owned (owned.partition)}
                    {const moved = $derived(owned.from !== undefined)}
                    <span class={['chip num', { moved }]} title={titleOf(owned)}>
                      {moved ? '→ ' : ''}{owned.partition}
                    </span>
                  {/each}
                </div>
              {:else}
                <span class="wait">none</span>
              {/each}
              {#if partitions.length > PARTITIONS_MAX}<span class="dim">
                  {plural(partitions.length - PARTITIONS_MAX, 'more partition')}
                </span>{/if}
            </td>
            <td>
              <div class="meter">
                <Meter value={lag} inner={lag} max={largestLag} />
                <span class="num">
                  {partitions.length > 0 && partitions.every(({ lag }) => lag === undefined)
                    ? 'unknown'
                    : formatCount(lag)}
                </span>
              </div>
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
  <PageButtons bind:page size={PAGE_SIZE} total={shown.shares.length} what="members" />
</div>
{#if !isReal}<p class="dim">
    These members are simulated. If the group has not committed, its lag is the whole topic.
  </p>{/if}

<style>
  select {
    max-width: 200px;
    min-height: 28px;
  }
  .seg > :disabled {
    opacity: 0.5;
    cursor: not-allowed;
  }
  .legend {
    display: flex;
    align-items: center;
    gap: 8px;
    margin-left: auto;
  }
  table {
    table-layout: fixed;
  }
  .member {
    width: 24%;
  }
  .lag {
    width: 30%;
  }
  .partitions {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 4px;
  }
  .partitions + .partitions {
    margin-top: 4px;
  }
  .chip {
    justify-content: center;
    min-width: 24px;
  }
  .moved {
    background: var(--change-fill);
  }
  .meter {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(52px, auto);
    align-items: center;
    gap: 8px;
    text-align: right;
  }
</style>
