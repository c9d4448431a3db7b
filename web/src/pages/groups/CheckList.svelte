<!-- @component The checks as gates in a channel. The water ends at the first closed gate, which is the answer. -->
<script lang="ts">
  import { memberName, type Diagnosis } from './ladder';

  let { diagnosis }: { diagnosis: Diagnosis } = $props();

  const { checks, cause, member, position } = $derived(diagnosis);
  const subject = $derived(member ? memberName(member) : 'the group');
  const reached = $derived(cause ? checks.slice(0, checks.indexOf(cause) + 1) : checks);
</script>

<section>
  <div class="head">
    <h2>
      {cause && cause.id !== 'commit'
        ? `Why does ${subject} receive nothing?`
        : `${subject} receives records`}
    </h2>
    <span class="dim nb">partition {position.partition}</span>
  </div>
  <ol aria-label="Checks">
    {#each reached as check (check.id)}
      <li class={check.result} aria-current={check === cause ? 'step' : undefined}>
        <b>{check.title}</b> <span class="mid">{check.detail}</span>
      </li>
    {/each}
    {#if cause}<li class="dry dim">
        <b>The group moves forward</b><span class="hide">after that</span>
      </li>{/if}
  </ol>
</section>

<style>
  li {
    --post: var(--water);
    position: relative;
    padding: 0 0 14px 44px;
    overflow-wrap: anywhere;
  }
  b {
    display: block;
  }
  li::before {
    content: '';
    position: absolute;
    inset: 0 auto 0 12px;
    width: 10px;
    border-inline: 1px solid var(--bank);
    background: var(--water-fill);
  }
  li::after {
    content: '';
    position: absolute;
    top: 8px;
    left: 5px;
    width: 12px;
    height: 3px;
    border-inline: 7px solid var(--post);
    border-radius: 2px;
  }
  .closed {
    --post: var(--ink-3);
  }
  .stuck {
    --post: var(--wait-mark);
    color: var(--wait);
  }
  [aria-current]::before {
    background: linear-gradient(var(--water-fill) 9px, transparent 9px);
  }
  [aria-current]::after {
    height: 5px;
    background: var(--post);
  }
  .dry {
    --post: var(--line-2);
  }
  .dry::before {
    border-inline: 1px dashed var(--line-2);
    background: none;
  }
</style>
