<!-- @component Tokens, and the principals to which they belong. -->
<script lang="ts">
  import FirstPrincipal from '../../access/FirstPrincipal.svelte';
  import type { Schemas } from '../../api/client';
  import PageTitle from '../../components/PageTitle.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import CreateTokenDialog from './CreateTokenDialog.svelte';
  import NewToken from './NewToken.svelte';
  import PrincipalList from './PrincipalList.svelte';
  import TokenList from './TokenList.svelte';

  let created = $state.raw<Schemas['CreatedToken']>();

  const showsPrincipals = $derived(session.seesCluster && router.query('tab') === 'principals');
  /**
   * Whether the user may create tokens. A principal from a JWT or a certificate cannot have long-lived
   * tokens.
   */
  const mayCreate = $derived(
    !session.isAnonymous && (session.mayManage || !session.user?.principal.includes(':')),
  );

  function show(token: Schemas['CreatedToken']) {
    created = token;
    // The first principal turns the login on.
    session.check();
  }
</script>

<PageTitle title={session.mayManage || session.isAnonymous || showsPrincipals ? 'Tokens' : 'Your tokens'}>
  <p>A token logs a device or a service in, over HTTP and Kafka. It has all permissions of its principal.</p>
  {#snippet actions()}
    {#if mayCreate}<a class="btn go" href={router.withQuery({ new: 1 })}>Create a token</a>{/if}
  {/snippet}
</PageTitle>
<FirstPrincipal />

{#if !session.isAnonymous}
  {#key created}
    {#if created}<NewToken {created} onclose={() => (created = undefined)} />{/if}
  {/key}
  {#if session.seesCluster}
    <Tabs label="Tokens" tabs={{ tokens: 'Tokens', principals: 'Principals' }} />
  {/if}
  {#if showsPrincipals}
    <PrincipalList {created} />
  {:else}
    <TokenList {created} oncreate={show} />
  {/if}
  {#if router.query('new') && mayCreate}
    <CreateTokenDialog
      oncreate={show}
      onclose={() => router.setQuery({ new: undefined }, { replace: true })}
    />
  {/if}
{/if}
