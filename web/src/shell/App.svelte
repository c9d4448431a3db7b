<!-- @component The dashboard, or the login in its place. The address stays, so a login leads back to the same page. -->
<script lang="ts">
  import { router } from '../state/router.svelte';
  import { session } from '../state/session.svelte';
  import Frame from './Frame.svelte';
  import LoginPage from './LoginPage.svelte';

  const principal = $derived(session.user?.principal);

  void session.start();
</script>

<svelte:window
  onclick={(event) => router.followLink(event)}
  onpopstate={() => router.readLocation()}
  onhashchange={() => session.followFragment()}
/>
<svelte:document onvisibilitychange={() => document.hidden || session.check()} />

<!-- Nothing that one principal has read stays for the next. -->
{#key principal}
  {#if principal}<Frame />{:else}<LoginPage />{/if}
{/key}
