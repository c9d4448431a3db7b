<!-- @component What every page must say: the broker is open to strangers, a login failed, or the session ends soon. -->
<script lang="ts">
  import LoginForm from '../access/LoginForm.svelte';
  import Dialog from '../components/Dialog.svelte';
  import Notice from '../components/Notice.svelte';
  import { formatDuration } from '../format';
  import { now } from '../state/clock';
  import { session } from '../state/session.svelte';

  const WARNING_TITLES: Record<string, string> = {
    'auth-off': 'Authentication is off',
  };
  const FLAG = /(--[\w=-]+)/;
  const ENDS_SOON_MS = 5 * 60_000;

  const leftMs = $derived(session.user?.expires_at ? session.user.expires_at - now() : Infinity);
  const hasExpired = $derived(leftMs <= 0);
  let renewing = $state(false);

  $effect(() => {
    if (hasExpired) session.check();
  });
</script>

<div class="banners stack">
  {#each session.login?.warnings ?? [] as { code, detail } (code)}
    {const title = $derived(WARNING_TITLES[code])}
    {#if title}<Notice {title}>
        <p>
          {#each detail.split(FLAG) as part, index (index)}{#if index % 2}<code class="nb">
                {part}
              </code>{:else}{part}{/if}{/each}
        </p>
      </Notice>{/if}
  {/each}
  {#if session.notice}
    <Notice title={session.notice.title}>
      {session.notice.text}
      {#snippet actions()}
        <button class="btn small" onclick={() => (session.notice = undefined)}>Close</button>
      {/snippet}
    </Notice>
  {/if}
  {#if leftMs < ENDS_SOON_MS}
    <Notice title="Your session ends soon">
      In <span class="num">{formatDuration(Math.max(1000, leftMs))}</span>, what you have not saved is lost.
      {#snippet actions()}
        <button class="btn small" onclick={() => (renewing = true)}>Log in again</button>
      {/snippet}
    </Notice>
  {/if}
</div>

{#if renewing}
  <Dialog title="Log in again" onclose={() => (renewing = false)}>
    <LoginForm onlogin={() => (renewing = false)} />
  </Dialog>
{/if}

<style>
  .banners:has(:global(*)) {
    gap: 8px;
    padding: 16px var(--page-margin) 0;
  }
  p::first-letter {
    text-transform: uppercase;
  }
</style>
