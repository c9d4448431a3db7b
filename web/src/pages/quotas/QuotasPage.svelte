<!-- @component The limits of subjects and of storage. A user who may not describe the cluster sees their own. -->
<script lang="ts">
  import FirstPrincipal from '../../access/FirstPrincipal.svelte';
  import OwnQuotas from '../../access/OwnQuotas.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import StorageQuotas from './StorageQuotas.svelte';
  import SubjectQuotas from './SubjectQuotas.svelte';
</script>

<PageTitle title={session.seesCluster ? 'Quotas' : 'Your quotas'}>
  <p>
    A client above its quota is slowed down, or gets 429 and the time to wait. Without a quota there is no
    limit.
  </p>
  {#snippet actions()}
    {#if session.mayManage}
      <a class="btn" href={router.withQuery({ new: 'storage' })}>Limit storage</a>
      <a class="btn go" href={router.withQuery({ new: 1 })}>Set a quota</a>
    {/if}
  {/snippet}
</PageTitle>
<FirstPrincipal />

{#if !session.seesCluster}
  <section><OwnQuotas /></section>
{:else if !session.isAnonymous}
  <SubjectQuotas />
  <StorageQuotas />
{/if}
