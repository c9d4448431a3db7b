<!-- @component A token, the one time that it can be read. It is no dialog, which a stray click would close. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import CopyButton from '../../components/CopyButton.svelte';
  import { session } from '../../state/session.svelte';
  import GrantDialog from '../grants/GrantDialog.svelte';
  import { usageOf } from './tokens';

  let { created, onclose }: { created: Schemas['CreatedToken']; onclose: () => void } = $props();

  const usage = $derived(usageOf(created, location.origin, session.login?.tls ?? false));
  let client = $state<keyof typeof usage>('curl');
  let granting = $state(false);
  let granted = $state(false);

  /**
   * Focuses the section after the dialog has closed, because closing returns the focus to the dialog's
   * opener.
   */
  function takeFocus(section: HTMLElement) {
    const timer = setTimeout(() => section.focus());
    return () => clearTimeout(timer);
  }
</script>

<section class="sheet stack" aria-labelledby="new-token" tabindex="-1" {@attach takeFocus}>
  <div>
    <h2 id="new-token">Copy the new token of {created.principal}</h2>
    <p class="mid">The broker does not store it, so it cannot show it again.</p>
  </div>
  <div class="text secret">
    <pre>{created.token}</pre>
    <CopyButton text={created.token} label="Copy token" />
  </div>
  <div class="usage">
    <div class="seg" role="group" aria-label="Client">
      {#each Object.keys(usage) as (keyof typeof usage)[] as name (name)}
        <button aria-pressed={name === client} onclick={() => (client = name)}>{name}</button>
      {/each}
    </div>
    <div class="text">
      <pre>{usage[client]}</pre>
      <CopyButton text={usage[client]} label="Copy lines" />
    </div>
  </div>
  <div class="actions">
    {#if session.mayManage}<button class="btn" onclick={() => (granting = true)}>Add a grant</button>{/if}
    <button class="btn" onclick={onclose}>Hide the token</button>
    <span class="mid" role="status">{granted ? 'The grant was added.' : ''}</span>
  </div>
</section>

{#if granting}
  <GrantDialog
    subject={created.principal}
    onchange={() => (granted = true)}
    onclose={() => (granting = false)}
  />
{/if}

<style>
  section {
    margin-top: 24px;
    padding: 20px;
    border-color: var(--bank);
    outline: none;
  }
  h2 {
    font-size: 17px;
    line-height: 24px;
    overflow-wrap: anywhere;
  }
  .text {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    gap: 8px 16px;
    padding: 8px 8px 8px 12px;
    border-radius: 5px;
    background: var(--ground);
  }
  pre {
    flex: 1 1 240px;
    padding-block: 3px;
  }
  .secret {
    background: var(--water-fill);
  }
  .secret pre {
    font-size: 13px;
    user-select: all;
  }
  .seg {
    margin-bottom: 8px;
  }
</style>
