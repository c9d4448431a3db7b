<!-- @component The dead letters in the topics that a processor sends them to, and its log. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, unwrap, type Schemas } from '../../api/client';
  import LogView from '../../components/LogView.svelte';
  import Problem from '../../components/Problem.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { session } from '../../state/session.svelte';
  import LetterList from '../dead-letters/LetterList.svelte';
  import { isUnwrittenRow } from '../dead-letters/letters';
  import { letterReader } from '../dead-letters/reader';

  let { name, document }: { name: string; document: Schemas['ProcessorDocument'] } = $props();

  const topics = untrack(() => [
    ...(document.on_error?.topic
      ? [document.on_error.topic]
      : document.sources.map(({ topic }) => `${topic}.dead-letter`)),
    `${name}.state-dead-letter`,
  ]).filter((topic) => session.may('read', 'topic', topic));
  const readers = topics.map((topic) => letterReader(topic, 500));
  const resource = new Resource(() => Promise.all(readers.map((read) => read())), 2000);
  const aggregator = $derived(document.aggregate?.module ?? document.aggregate?.sql?.module?.module);
</script>

<Problem error={resource.error} />
{#each topics as topic, index (topic)}
  {const letters = $derived(resource.value?.[index] ?? [])}
  {#if letters.length > 0}
    <p class="mid">
      The newest dead letters in {topic}.
      {#if letters.some((letter) => isUnwrittenRow(letter, aggregator))}
        The processor keeps the rows that its aggregator could not compute. Roll the aggregator back or fix
        it, and they reach the sink by themselves. Do not send their records again: they would count twice.
      {/if}
      {#if letters.some((letter) => letter.isFromState && !isUnwrittenRow(letter, aggregator))}
        A redrive does not send dead letters that come from the processor's state.
      {/if}
      {#if letters.some((letter) => !letter.isFromState)}
        <a class="link" href={href('dead-letters', topic)}>Open them to redrive</a>
      {/if}
    </p>
    <LetterList {topic} {letters} />
  {/if}
{/each}
<h2>Log</h2>
<LogView
  read={(query) =>
    unwrap(api.GET('/v1/processors/{processor}/logs', { params: { path: { processor: name }, query } }))}
/>
