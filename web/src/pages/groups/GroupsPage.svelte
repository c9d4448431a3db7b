<!-- @component All consumer groups, highest lag first. Only the groups of the visible page are read in detail. -->
<script lang="ts">
  import { listGroups } from '../../api/lists';
  import { ifFound, readGroup } from '../../api/reads';
  import CopyButton from '../../components/CopyButton.svelte';
  import Forecast from '../../components/Forecast.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Sparkline from '../../components/Sparkline.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { describeForecast, findUrgent } from '../../forecast';
  import { formatCount, formatDuration, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { groupMetric, samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import { isStuck, topicsOf } from './ladder';
  import { reportOn, statusOf } from './report';

  const PAGE_SIZE = 15;
  const COMMAND = 'levada consume TOPIC --group NAME --follow';

  let search = $state('');
  let page = $state(0);

  async function load(part: string, first: number) {
    const all = (await listGroups())
      .map(({ group }) => group)
      .filter((name) => !name.startsWith('__processor.'));
    const lags = new Map(samples.latest?.groups.map(({ group, lag }) => [group, lag]));
    const names = all
      .filter((name) => name.toLowerCase().includes(part))
      .sort((a, b) => (lags.get(b) ?? 0) - (lags.get(a) ?? 0));
    const groups = await Promise.all(
      names
        .slice(first, first + PAGE_SIZE)
        .sort()
        .map((name) => ifFound(readGroup(name))),
    );
    const reports = await reportOn(groups.filter((group) => group !== undefined));
    // Within a page, rows do not change places with every change of a lag.
    reports.sort((a, b) => Number(isStuck(b.worst)) - Number(isStuck(a.worst)));
    return { total: all.length, matching: names.length, reports };
  }

  const list = new Resource(() => load(search.toLowerCase(), page * PAGE_SIZE), 3000);
  const stuck = $derived(list.value?.reports.find(({ worst }) => isStuck(worst)));
  const [losing] = $derived(findUrgent(list.value?.reports.map(({ group }) => group) ?? []));

  function title(): string {
    if (losing) return `${losing.group} ${describeForecast(losing)}`;
    if (stuck) return `${stuck.group.group} ${statusOf(stuck).text}`;
    return list.value?.total ? plural(list.value.total, 'consumer group') : 'Consumer groups';
  }
</script>

<PageTitle title={title()}>
  <p>
    {#if losing}
      {losing.forecast?.text} <a class="link" href={href('groups', losing.group)}>See why</a>
    {:else if stuck}
      {stuck.worst?.cause?.title}. <a class="link" href={href('groups', stuck.group.group)}>See why</a>
    {:else}
      The members of a group share the partitions of its topics. Lag is what they have not committed yet.
    {/if}
  </p>
  {#snippet actions()}<input
      type="search"
      aria-label="Search groups"
      placeholder="Search groups"
      bind:value={search}
    />{/snippet}
</PageTitle>

<Loaded resource={list} what="the groups">
  {#snippet children({ total, matching, reports })}
    {#if total === 0}
      <State
        kind="empty"
        title="No groups yet"
        text="A group appears when its first member joins. This command starts one:"
      >
        <code>{COMMAND}</code><CopyButton text={COMMAND} />
      </State>
    {:else if matching === 0}
      <State kind="empty" title="No group has this text in its name" />
    {:else}
      <section>
        <Scroller label="Groups">
          <table class="wraps">
            <thead>
              <tr>
                <th>Group</th><th class="opt">Topics</th><th class="num opt">Members</th><th class="num">
                  Lag
                </th><th class="num opt">Time lag</th>{#if session.seesCluster}<th class="opt">
                    Trend
                  </th>{/if}<th>Forecast</th><th>State</th>
              </tr>
            </thead>
            <tbody>
              {#each reports as report (report.group.group)}
                {const { group, lag, lagMs, worst } = $derived(report)}
                {const { kind, text } = $derived(statusOf(report))}
                <tr>
                  <td><a href={href('groups', group.group)}><b>{group.group}</b></a></td>
                  <td class="mid opt">{topicsOf(group).join(', ')}</td>
                  <td class="num opt">{group.members.length}</td>
                  <td class={['num', { wait: isStuck(worst) }]}>{formatCount(lag)}</td>
                  <td class="num opt mid">{lagMs === undefined ? 'unknown' : formatDuration(lagMs)}</td>
                  {#if session.seesCluster}<td class="opt">
                      <Sparkline
                        values={samples.series(groupMetric(group.group, 'lag'))}
                        waiting={isStuck(worst)}
                      />
                    </td>{/if}
                  <td><Forecast reader={group} short /></td>
                  <td><Status {kind} text={text.replace(/^(is|has) /, '')} /></td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
        <PageButtons bind:page size={PAGE_SIZE} total={matching} what="groups" />
      </section>
    {/if}
  {/snippet}
</Loaded>
