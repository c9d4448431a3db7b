<!-- @component Who has changed what, and who was rejected. -->
<script lang="ts">
  import FirstPrincipal from '../../access/FirstPrincipal.svelte';
  import { ifFound } from '../../api/reads';
  import { readTopic } from '../../api/topics';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { session } from '../../state/session.svelte';
  import { AUDIT_TOPIC } from './entries';
  import EntryList from './EntryList.svelte';

  const allowed = $derived(session.may('alter', 'cluster'));
  const resource = new Resource(
    async () => ({ topic: allowed ? await ifFound(readTopic(AUDIT_TOPIC)) : undefined }),
    3000,
  );
</script>

<PageTitle title="Audit">
  <p>
    Every change by a principal, and the logins and rejections of each minute. Reads and produces are not
    recorded.
  </p>
  {#snippet actions()}
    {#if resource.value?.topic}<a class="btn" href={href('topics', AUDIT_TOPIC)}>Open the topic</a>{/if}
  {/snippet}
</PageTitle>

{#if allowed}
  <Loaded {resource} what="the audit log">
    {#snippet children({ topic })}
      {#if topic}
        <EntryList />
      {:else}
        <State
          kind="empty"
          title="No entries yet"
          text="The broker creates the topic {AUDIT_TOPIC} with its first entry. It writes entries only while authentication is enabled."
        />
        <FirstPrincipal />
      {/if}
    {/snippet}
  </Loaded>
{:else}
  <State
    kind="empty"
    title="You may not see the audit log"
    text="It needs the permission to alter the cluster."
  />
{/if}
