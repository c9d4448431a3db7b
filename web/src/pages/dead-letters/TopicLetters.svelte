<!-- @component How many dead letters of a topic wait, their list, and the redrive. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import { formatCount, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import LetterList from './LetterList.svelte';
  import RedriveDialog from './RedriveDialog.svelte';
  import { letterReader } from './reader';

  let { topic, children: navigation }: { topic: string; children: Snippet } = $props();

  const LETTERS_MAX = 2000;

  const read = $derived(letterReader(topic, LETTERS_MAX));
  const resource = new Resource(() => read(), 2000);
  const waiting = $derived(
    resource.value?.filter(({ handled, isFromState }) => !handled && !isFromState).length,
  );
  const title = $derived(
    waiting
      ? `${plural(waiting, 'dead letter waits', 'dead letters wait')} for a redrive`
      : 'No dead letter waits for a redrive',
  );
  let redriving = $state(false);
</script>

<PageTitle title={resource.value ? title : 'Dead letters'}>
  <p>Fix the cause first. A redrive then sends each record back to its queue or its topic, once.</p>
  {#snippet actions()}
    <a class="btn" href={href('topics', topic)}>Open topic</a>
    <button class="btn go" onclick={() => (redriving = true)}>Redrive</button>
  {/snippet}
</PageTitle>
{@render navigation()}

<div class="stack">
  <Loaded {resource} what="the dead letters">
    {#snippet children(letters)}<LetterList {topic} {letters} />{/snippet}
  </Loaded>
  <p class="dim">
    This page counts the newest dead letters of each partition, at most {formatCount(LETTERS_MAX)} together. A redrive
    sends older ones too.
  </p>
</div>
{#if redriving}<RedriveDialog {topic} onclose={() => (redriving = false)} />{/if}

<style>
  div {
    margin-top: 24px;
  }
</style>
