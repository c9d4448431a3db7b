<!-- @component One group: its lag, its partitions and members, and why the selected one receives no records. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import { readGroup } from '../../api/reads';
  import { sum } from '../../collections';
  import Confirm from '../../components/Confirm.svelte';
  import Figures from '../../components/Figures.svelte';
  import Forecast from '../../components/Forecast.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Plot from '../../components/Plot.svelte';
  import { formatCount, formatDuration, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { groupMetric, samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import CheckList from './CheckList.svelte';
  import Members from './Members.svelte';
  import NextStep from './NextStep.svelte';
  import Partitions from './Partitions.svelte';
  import ResetGroup from './ResetGroup.svelte';
  import { diagnose, isStuck, lacksStart, worstOf } from './ladder';
  import { reportOn, statusOf, type GroupReport } from './report';

  let { name }: { name: string } = $props();

  const resource = new Resource(
    async () => (await reportOn([await readGroup(name)]))[0] as GroupReport,
    1000,
  );
  const report = $derived(resource.value);
  let dialog = $state<'reset' | 'delete'>();

  /**
   * Selects the checks to show: those for the member or partition in the URL, or else for a stuck partition.
   */
  function select(report: GroupReport) {
    const { group, partitions, worst } = report;
    const member = group.members.find(({ member_id }) => member_id === router.query('member'));
    if (!member) {
      // Without a fault the choice stays the same, although the lags change every second.
      const fallback = isStuck(worst) ? worst : partitions[0];
      return partitions.find(({ position }) => position.id === router.query('partition')) ?? fallback;
    }
    const subscribed = partitions.filter(({ position }) => member.topics.includes(position.topic));
    const chosen =
      worstOf(subscribed.filter(({ position }) => position.owner === member)) ?? worstOf(subscribed);
    return chosen && diagnose(report, chosen.position, member);
  }

  function explain({ partitions, worst, lag }: GroupReport): string {
    if (worst?.cause && isStuck(worst)) return `${worst.cause.title}. ${worst.cause.detail}`;
    if (partitions.length === 0) return 'It has no committed offsets, and its topics are not known.';
    const bound = partitions.some(({ position }) => lacksStart(position)) ? 'up to ' : '';
    return lag > 0
      ? `It is ${bound}${plural(lag, 'record')} behind the end.`
      : 'It has committed all records that it can read.';
  }

  async function deleteGroup() {
    await unwrap(api.DELETE('/v1/groups/{group}', { params: { path: { group: name } } }));
    router.go(href('groups'));
  }
</script>

<PageTitle title={report ? `${name} ${statusOf(report).text}` : name}>
  {#if report}<p>{explain(report)}</p>{/if}
  {#snippet actions()}
    <button class="btn" disabled={!report} onclick={() => (dialog = 'reset')}>Reset offsets</button>
    <button class="btn danger" disabled={!report} onclick={() => (dialog = 'delete')}>Delete</button>
  {/snippet}
</PageTitle>

<Loaded {resource} what="the group">
  {#snippet children(report)}
    {const { group, lag, lagMs } = $derived(report)}
    {const selected = $derived(select(report))}
    <Forecast reader={group} />
    <section class="columns">
      <div>
        <Figures
          figures={[
            ['Lag', formatCount(lag), lag === 1 ? 'record' : 'records'],
            ['Time lag', lagMs === undefined ? 'unknown' : formatDuration(lagMs)],
            ['Members', formatCount(group.members.length), group.assignor ?? ''],
          ]}
        />
        {#if group.fallback}<p class="wait">
            {group.classic ? 'The assignment of the group’s leader' : 'A built-in assignor'} replaced
            {group.fallback.assignor}: {group.fallback.reason}
          </p>{/if}
        {#if group.assignor_warning}<p class="wait">Warning: {group.assignor_warning}.</p>{/if}
        <Partitions partitions={report.partitions} selected={selected?.position.id} />
        {#if selected}<NextStep {group} diagnosis={selected} />{/if}
      </div>
      <div>
        {#if session.seesCluster}<Plot
            title="Trend of the lag"
            values={[
              ...samples.series(groupMetric(name, 'lag')),
              sum(report.partitions, ({ position }) =>
                (position.commit ?? position.uncommitted) ? position.lag : 0,
              ),
            ]}
            format={formatCount}
            waiting={isStuck(report.worst)}
          />{/if}
        {#if selected}<CheckList diagnosis={selected} />{/if}
      </div>
    </section>
    {#if group.members.length > 0}<Members {group} />{/if}

    {#if dialog === 'reset'}
      <ResetGroup {name} {report} onclose={() => (dialog = undefined)} />
    {:else if dialog === 'delete'}
      <Confirm
        title="Delete {name}"
        {name}
        action="Delete group"
        onconfirm={deleteGroup}
        onclose={() => (dialog = undefined)}
      >
        <p>
          The committed offsets of {plural(group.offsets.length, 'partition')} will be lost. The records stay in
          their topics.
        </p>
      </Confirm>
    {/if}
  {/snippet}
</Loaded>

<style>
  .columns {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 400px;
    gap: 32px 56px;
  }
  @media (max-width: 1180px) {
    .columns {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
