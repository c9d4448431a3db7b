<!-- @component One processor: whether it works and on what, or the form that replaces its document. -->
<script lang="ts">
  import { sum } from '../../collections';
  import Forecast from '../../components/Forecast.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import RecordAt from '../../components/RecordAt.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatCount } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { processorMetric, samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import AcceptWarnings from '../sql/AcceptWarnings.svelte';
  import Controls from './Controls.svelte';
  import Errors from './Errors.svelte';
  import KeyStates from './KeyStates.svelte';
  import Output from './Output.svelte';
  import Owner from './Owner.svelte';
  import Rebuild from './Rebuild.svelte';
  import Statement from './Statement.svelte';
  import Tasks from './Tasks.svelte';
  import Topology from './Topology.svelte';
  import Editor from './editor/Editor.svelte';
  import { readProcessor } from './requests';
  import { causesOf, nextStage, rulesTopicsOf, outputsOf, statusOf } from './stages';
  import Windows from './windows/Windows.svelte';

  let { name }: { name: string } = $props();

  const resource = new Resource(() => readProcessor(name), 1000);
  const tab = $derived(router.query('tab'));
</script>

{#if !resource.value}<PageTitle title={name} />{/if}
<Loaded {resource} what="the processor">
  {#snippet children(processor)}
    {const { document, failure, tasks } = $derived(processor)}
    {const lag = $derived(sum(tasks, (task) => task.lag))}
    {const waiting = $derived(tasks.find((task) => task.waiting)?.waiting?.reason)}
    {const waitsForOwner = $derived(failure?.waits_for === 'owner')}
    {const results = $derived(document.window ? 'Windows' : document.aggregate ? 'Values' : 'Output')}
    {const next = $derived(nextStage(processor))}
    {#if router.query('edit') && !processor.query}
      <Editor existing={processor} onchange={() => resource.refresh()} />
    {:else}
      <PageTitle
        title={waitsForOwner ? `${name} waits for its owner` : failure ? `${name} has failed` : name}
      >
        <div class="facts">
          <b><Status {...statusOf(processor)} /></b>
          <span>{lag > 0 ? `lag ${formatCount(lag)}` : 'no lag'}</span>
          <span>{document.guarantee === 'at-least-once' ? 'at least once' : 'exactly once'}</span>
          <span>version {processor.version}</span>
          {#each rulesTopicsOf(document) as topic (topic)}<span>
              rules in <a class="link" href={href('topics', topic)}>{topic}</a>
            </span>{/each}
          {#if session.login?.required}<Owner
              processor={name}
              owner={processor.owner}
              onchange={() => resource.refresh()}
            />{/if}
          {#if waiting && processor.state === 'running'}<span class="wait">{waiting}</span>{/if}
        </div>
        {#snippet actions()}
          <AcceptWarnings
            result={processor.query?.writes ?? document.sink.topic}
            warnings={processor.warning_details}
            onchange={() => resource.refresh()}
          />
          <Controls {name} {processor} onchange={() => resource.refresh()} />
        {/snippet}
      </PageTitle>
      {#if failure}
        <div class="stack part">
          <p role="alert">
            <b class="fail">{failure.reason}</b><br />
            {#if waitsForOwner}
              It continues by itself when its owner has the permissions again, or with another owner.
              {#if session.seesCluster}<a
                  class="link"
                  href={href('grants', undefined, { to: processor.owner })}
                >
                  Show the grants
                </a>{/if}
            {:else if processor.query?.materialized}
              The last version stays. The view tries again after each change of its sources, and with Resume.
            {:else if failure.waits_for === 'rules'}
              Write a new value or a tombstone for the rule. The processor needs no resume.
            {:else}
              Fix the module or the {processor.query ? 'query' : 'definition'}, then resume.
            {/if}
          </p>
          {#if failure.topic}<RecordAt
              topic={failure.topic}
              partition={failure.partition ?? 0}
              offset={failure.offset ?? 0}
            />{/if}
        </div>
      {/if}
      {#if processor.rebuild}
        <Rebuild query={processor.query?.stages.at(-1) ?? name} rebuild={processor.rebuild} />
      {/if}
      <Forecast reader={processor} />
      <Warnings causes={causesOf(processor)} />
      {#if processor.query}<Statement {name} query={processor.query} />{/if}
      <div class="topology">
        <Topology {processor} rate={samples.rate(processorMetric(name, 'records_in'))} />
      </div>
      <Tabs
        label="Processor"
        tabs={{
          ...(document.stateful && { keys: 'Keys' }),
          results,
          errors: 'Errors and log',
          tasks: 'Tasks',
        }}
      />
      <div class="stack part">
        {#key processor.version}
          {#if tab === 'errors'}<Errors {name} {document} />
          {:else if tab === 'tasks'}<Tasks {processor} />
          {:else if document.stateful && tab !== 'results'}<KeyStates {name} {processor} />
          {:else if document.stateful}
            {#each outputsOf(document) as { name, topic }, index (index)}
              <h2>
                {name ? `Output ${name}` : 'Sink'}: <a class="link" href={href('topics', topic)}>{topic}</a>
              </h2>
              <Output {topic} />
            {/each}
          {:else if document.aggregate}<Windows {name} {processor} />
          {:else if next}
            <State
              kind="empty"
              title="Its rows go to a later stage"
              text="They are deleted when that stage has read them."
            >
              <a class="btn small" href={href('processors', next)}>Open {next}</a>
            </State>
          {:else}<Output topic={document.sink.topic} />{/if}
        {/key}
      </div>
    {/if}
  {/snippet}
</Loaded>

<style>
  .topology {
    margin-top: 24px;
  }
  .part {
    margin-top: 16px;
    overflow-wrap: anywhere;
  }
</style>
