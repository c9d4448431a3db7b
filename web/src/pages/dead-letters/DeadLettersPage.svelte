<!-- @component The dead letters of one topic, with links to the other topics that have some. -->
<script lang="ts">
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import TopicLetters from './TopicLetters.svelte';
  import { listDeadLetterTopics } from './letters';

  let { name }: { name?: string } = $props();

  const topics = new Resource(listDeadLetterTopics, 5000);
  const topic = $derived(name ?? topics.value?.[0]);
</script>

{#if topic}
  {#key topic}
    <TopicLetters {topic}>
      <nav class="tabs" aria-label="Topics with dead letters">
        {#each topics.value ?? [topic] as other (other)}<a
            href={href('dead-letters', other)}
            aria-current={other === topic ? 'page' : undefined}
          >
            {other}
          </a>{/each}
      </nav>
    </TopicLetters>
  {/key}
{:else}
  <PageTitle title="Dead letters">
    <p>
      A record that a consumer or a worker rejects, or on which a processor fails, is kept with the reason.
    </p>
  </PageTitle>
  <Loaded resource={topics} what="the topics">
    <State
      kind="empty"
      title="No record has failed"
      text="Dead letters appear here, grouped by their error. After you have fixed the cause, you can send them back."
    />
  </Loaded>
{/if}
