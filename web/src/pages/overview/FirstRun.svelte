<!-- @component The overview of a new user, while the broker has only the demo. -->
<script lang="ts">
  import type { Topic } from '../../api/topics';
  import PageTitle from '../../components/PageTitle.svelte';
  import { href } from '../../links';
  import NewestRecords from './NewestRecords.svelte';

  let { topic, arriving, processor }: { topic: Topic; arriving: boolean; processor?: string } = $props();

  const steps = $derived([
    ['Browse the records', 'Live, or from any point in time', href('topics', topic.name)],
    ['Query with SQL', 'Filter, count and join, with live results', href('sql')],
    ['Run your own code', 'Test a Wasm module on these records first', href('modules')],
    processor
      ? [
          'Count by network and time',
          'See windows fill; a few records are late on purpose',
          href('processors', processor),
        ]
      : [
          'Build a processor',
          'Turn this topic into another one, live',
          href('processors', undefined, { new: 1, source: topic.name }),
        ],
    ['Produce a record', 'From this page, or with curl', href('produce', undefined, { topic: topic.name })],
  ]);
</script>

<PageTitle title={arriving ? 'Earthquake records are arriving' : 'No new earthquake records are arriving'}>
  <p>
    With <code>--demo</code>, the broker replays one real week of earthquakes into the topic
    <a class="link" href={href('topics', topic.name)}>{topic.name}</a>.
  </p>
  {#snippet actions()}<a class="btn" href={href('', undefined, { view: 'flow' })}>
      Show the data flow
    </a>{/snippet}
</PageTitle>
<NewestRecords {topic}>
  <ol aria-label="Next steps">
    {#each steps as [title, text, link] (title)}
      <li><a href={link}><b class="water">{title}</b> <span class="mid">{text}</span></a></li>
    {/each}
  </ol>
</NewestRecords>

<style>
  li a {
    display: grid;
    grid-template-columns: 180px 1fr;
    padding: 7px 0;
    border-top: 1px solid var(--line);
  }
  a:hover b {
    text-decoration: underline;
    text-underline-offset: 3px;
  }

  @media (max-width: 760px) {
    li a {
      grid-template-columns: 1fr;
    }
  }
</style>
