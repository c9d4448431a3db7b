<!-- @component What the broker will do about a member that does not fetch, and what the user can do now. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Problem from '../../components/Problem.svelte';
  import { formatCount, formatDuration } from '../../format';
  import { href, recordHref } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import { memberName, type Diagnosis } from './ladder';

  let { group, diagnosis }: { group: Schemas['GroupDescription']; diagnosis: Diagnosis } = $props();

  const { cause, member, position } = $derived(diagnosis);
  const removal = new Action();

  function remove(member: string) {
    return unwrap(
      api.DELETE('/v1/groups/{group}/members/{member}', { params: { path: { group: group.group, member } } }),
    );
  }
</script>

<section class="stack">
  {#if cause?.id === 'fetch' && member?.max_poll_interval_ms}
    {const limit = $derived(member.max_poll_interval_ms)}
    {const pause = $derived(Math.min(limit, member.last_fetch_ago_ms ?? 0))}
    <h2>What happens next</h2>
    <div>
      <div class="timer"><div style:width="{(100 * pause) / limit}%"></div></div>
      <p class="ends dim"><span>last fetch</span><span>removal after {formatDuration(limit)}</span></p>
    </div>
    <p class="mid num">
      In {formatDuration(limit - pause)} at the latest, the broker will remove {memberName(member)} from the group.
      Then {group.members.length > 1 ? 'another member' : 'the next member that joins'} gets partition {position.partition}
      and continues at offset {formatCount(position.next)}. No record is lost, but some may be processed a
      second time.
    </p>
  {/if}
  <div class="actions">
    {#if member && cause?.result === 'stuck' && ['fetch', 'commit'].includes(cause.id)}
      <button class="btn" onclick={() => removal.run(() => remove(member.member_id))}>
        Remove {memberName(member)} now
      </button>
    {/if}
    {#if cause?.id === 'transaction'}<a class="btn" href={href('transactions')}>
        Show open transactions
      </a>{/if}
    {#if position.lag > 0}<a class="btn" href={recordHref(position.topic, position.partition, position.next)}>
        Open record {formatCount(position.next)}
      </a>{/if}
  </div>
  <Problem error={removal.error} />
</section>

<style>
  section {
    gap: 12px;
    max-width: 560px;
    margin-top: 24px;
  }
  .timer {
    height: 10px;
    border-block: 1px solid var(--line-2);
    border-right: 3px solid var(--wait-mark);
  }
  .timer div {
    position: relative;
    height: 100%;
    background: var(--wait-fill);
  }
  .timer div::after {
    content: '';
    position: absolute;
    inset: -2px -6px -2px auto;
    width: 12px;
    border-radius: 50%;
    background: var(--wait-mark);
  }
  .ends {
    display: flex;
    justify-content: space-between;
    margin-top: 4px;
    font-size: 11px;
  }
</style>
