<!-- @component The rows of EXPLAIN: the tree of each stage, its processor as a picture, and its document. The costs come first. -->
<script lang="ts">
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import ValueView from '../../components/ValueView.svelte';
  import { textAt, unquote } from '../../records/json';
  import type { Pipeline } from '../processors/stages';
  import Topology from '../processors/Topology.svelte';
  import type { Row } from './result';

  let { rows }: { rows: Row[] } = $props();

  const stages = $derived(rows.map(({ line }) => unquote(textAt(line, '/row/processor') ?? '')));
  const cost = $derived(lastText('/row/cost'));
  const advice = $derived(lastText('/row/advice'));

  /**
   * The string at a pointer in the last row of the plan. Only the last stage of a `SELECT` has these strings.
   */
  function lastText(pointer: string): string | null {
    return JSON.parse(textAt(rows.at(-1)?.line ?? '{}', pointer) ?? 'null') as string | null;
  }
</script>

{#if cost}
  <ul aria-label="Cost">
    {#each cost.split('\n') as line, index (index)}
      {const end = $derived(line.indexOf(':') + 1)}
      <li><b>{line.slice(0, end)}</b>{line.slice(end)}</li>
    {/each}
  </ul>
{/if}
{#if advice}<CodeSheet title="To scan once for all values of the parameters" text={advice} />{/if}

<ol class="stack" aria-label="Plan">
  {#each rows as { id, line }, index (id)}
    {const name = $derived(stages[index] ?? '')}
    {const tree = $derived(unquote(textAt(line, '/row/plan') ?? ''))}
    {const text = $derived(textAt(line, '/row/document') ?? 'null')}
    {const document = $derived(JSON.parse(text) as Pipeline['document'] | null)}
    <li class="stack">
      <h2>Stage {index + 1}: {name}</h2>
      {#if tree}<Scroller label="Tree of {name}" maxHeight="400px"><pre>{tree}</pre></Scroller>{/if}
      <!-- A stage that only a bounded query has is no processor. -->
      {#if document}
        <Topology processor={{ name, text, document, tasks: [], query: { stages } }} />
        <details>
          <summary class="mid">Definition of {name}</summary>
          <div class="sheet"><ValueView payload={text} /></div>
        </details>
      {/if}
    </li>
  {/each}
</ol>

<style>
  ol > li {
    gap: 12px;
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
  pre {
    padding: 12px 16px;
    white-space: pre;
  }
  summary {
    width: fit-content;
    line-height: 24px;
    cursor: pointer;
  }
  .sheet {
    margin-top: 8px;
    padding: 12px 16px;
  }
</style>
