<!-- @component All processors with their rates and states. -->
<script lang="ts">
  import { listProcessors } from '../../api/lists';
  import { sum } from '../../collections';
  import Forecast from '../../components/Forecast.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Sparkline from '../../components/Sparkline.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { describeForecast, findUrgent } from '../../forecast';
  import { formatCount, formatRate, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { processorMetric, samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import { causesOf, nextStage, outputsOf, stageThatWrites, statusOf, summaryOf, type End } from './stages';

  const resource = new Resource(listProcessors, 2000);
  const failed = $derived(resource.value?.find(({ failure }) => failure));
  const [losing] = $derived(findUrgent(resource.value ?? []));

  function title(): string {
    if (failed) return `${failed.name} has failed`;
    if (losing) return `${losing.name} ${describeForecast(losing)}`;
    return resource.value?.length ? plural(resource.value.length, 'processor') : 'Processors';
  }
</script>

<PageTitle title={title()}>
  <p>
    {failed?.failure?.reason ??
      losing?.forecast?.text ??
      'A processor filters, changes or aggregates the records of topics, and writes the results to a topic.'}
  </p>
  {#snippet actions()}<a class="btn go" href={href('processors', undefined, { new: 1 })}>
      New processor
    </a>{/snippet}
</PageTitle>

<Loaded {resource} what="the processors">
  {#snippet children(processors)}
    {#if processors.length === 0}
      <State
        kind="empty"
        title="No processors yet"
        text="Build one with the form, and try it on real records before it starts."
      />
    {:else}
      <section>
        <Scroller label="Processors">
          <table class="wraps">
            <thead>
              <tr>
                <th>Processor</th><th class="opt">Reads</th><th class="opt">Computes</th><th class="opt">
                  Writes
                </th>{#if session.seesCluster}<th class="num opt">Records/s</th><th class="opt">
                    Trend
                  </th>{/if}<th class="num">Lag</th><th>Forecast</th><th>State</th>
              </tr>
            </thead>
            <tbody>
              {#each processors as processor (processor.name)}
                {const { name, document, tasks, warning } = $derived(processor)}
                {const causes = $derived(causesOf(processor))}
                {const rates = $derived(samples.rates(processorMetric(name, 'records_in'), 180))}
                <tr>
                  <td>
                    <a href={href('processors', name)}><b>{name}</b></a>
                    {#if processor.query}<span class="tag">SQL</span>{/if}
                  </td>
                  <td class="mid opt">{@render ends(document.sources)}</td>
                  <td class="opt">
                    <div class="clip" title={summaryOf(processor)}>{summaryOf(processor)}</div>
                  </td>
                  <td class="mid opt">
                    {#if nextStage(processor)}a later stage{:else}{@render ends(outputsOf(document))}{/if}
                  </td>
                  {#if session.seesCluster}<td class="num opt">{formatRate(rates.at(-1) ?? 0)}</td>
                    <td class="opt"><Sparkline values={rates} /></td>{/if}
                  <td class="num">{formatCount(sum(tasks, ({ lag }) => lag))}</td>
                  <td><Forecast reader={processor} short /></td>
                  <td>
                    <Status {...statusOf(processor)} />
                    {#if causes.length > 0}<a
                        class="wait"
                        href={href('processors', name)}
                        title={causes.join('\n')}
                      >
                        {warning ? 'with a warning' : 'but lacks records'}
                      </a>{/if}
                  </td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
      </section>
    {/if}
  {/snippet}
</Loaded>

{#snippet ends(list: End[])}
  {#each list as { topic, name }, index (index)}
    <p>
      {stageThatWrites(topic) ?? topic}
      {#if name}<span class="dim">as {name}</span>{/if}
    </p>
  {/each}
{/snippet}

<style>
  td {
    padding-block: 6px;
  }
  .clip {
    max-width: 220px;
  }
  a.wait {
    display: block;
  }
  .tag {
    margin-left: 4px;
  }
</style>
