<!-- @component Who may do what. A user who may not describe the cluster sees their own grants. -->
<script lang="ts">
  import FirstPrincipal from '../../access/FirstPrincipal.svelte';
  import OwnGrants from '../../access/OwnGrants.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import GrantList from './GrantList.svelte';
</script>

<PageTitle title={session.seesCluster ? 'Grants' : 'Your grants'}>
  <p>A principal may do only what a grant allows. Read, write, alter and delete include describe.</p>
  {#snippet actions()}
    {#if session.mayManage}<a class="btn go" href={router.withQuery({ new: 1 })}>Add a grant</a>{/if}
  {/snippet}
</PageTitle>
<FirstPrincipal />

{#if !session.seesCluster}
  <section><OwnGrants /></section>
{:else if !session.isAnonymous}
  <GrantList />
{/if}
