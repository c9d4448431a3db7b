<!-- @component What the user may do, and through which group. -->
<script lang="ts">
  import { session } from '../state/session.svelte';
  import { rulesOf } from './grants';
  import GrantSentence from './GrantSentence.svelte';
</script>

<ul aria-label="Your grants">
  {#if session.hasAllPermissions}
    <li class="mid">You may <b>do everything</b>, and need no grants.</li>
  {:else}
    {#each rulesOf(session.user?.grants ?? []) as rule, index (index)}
      <li>
        <span class="mid">You</span>
        <GrantSentence {rule} />
        {#if rule.to !== session.user?.principal}<span class="dim">(as {rule.to})</span>{/if}
      </li>
    {:else}
      <li class="mid">
        You have no grants yet. An operator can add one on the page Grants, or with <code>levada grant</code>.
      </li>
    {/each}
  {/if}
</ul>

<style>
  ul {
    max-width: 920px;
    border-top: 1px solid var(--line);
  }
  li {
    padding: 9px 0;
    border-bottom: 1px solid var(--line);
    overflow-wrap: anywhere;
  }
  b {
    color: var(--ink);
  }
</style>
