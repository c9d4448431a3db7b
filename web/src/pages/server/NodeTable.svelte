<!-- @component Each node with its load, its disk and its replicas. It drains a node, and resumes it. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { formatSkew, type Cluster } from '../../api/cluster';
  import { listReaders } from '../../api/topics';
  import FormDialog from '../../components/FormDialog.svelte';
  import Meter from '../../components/Meter.svelte';
  import Problem from '../../components/Problem.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Sparkline from '../../components/Sparkline.svelte';
  import Status from '../../components/Status.svelte';
  import { formatBytes, formatCount, formatRate, plural } from '../../format';
  import { Action, Resource } from '../../state/resource.svelte';
  import { nodeMetric, samples } from '../../state/samples.svelte';

  type Node = Schemas['Node'];

  let { cluster, onchange }: { cluster: Cluster; onchange: () => void } = $props();

  const DISK_TONES = { ok: undefined, low: 'wait', critical: 'fail' } as const;

  const readers = new Resource(() => listReaders(), 5000);
  const resume = new Action();
  let toDrain = $state.raw<Node>();

  const isAlone = $derived(cluster.nodes.length === 1);
  const replicasMax = $derived(Math.max(...cluster.nodes.map(({ replicas }) => replicas)));

  function statusOf({ id, alive, draining, replicas }: Node) {
    const hasBrokenLink = cluster.broken_links?.some(({ from, to }) => from === id || to === id);
    if (!alive) return { kind: 'failed', text: hasBrokenLink ? 'out of service' : 'down' } as const;
    if (!draining) return { kind: 'running', text: 'running' } as const;
    return replicas > 0
      ? ({ kind: 'waiting', text: 'draining' } as const)
      : ({ kind: 'idle', text: 'drained' } as const);
  }

  async function change(node: number, action: 'drain' | 'resume') {
    await unwrap(api.POST(`/v1/cluster/nodes/{node}/${action}`, { params: { path: { node } } }));
    onchange();
  }
</script>

<Scroller label="Nodes">
  <table>
    <thead>
      <tr>
        <th>Node</th><th>State</th><th class="opt">Last 3 minutes</th><th class="num opt">In/s</th>
        <th class="num opt">Out/s</th><th class="num opt">Live readers</th><th class="disk">Disk</th><th
          class="opt"
        >
          Replicas
        </th>
        {#if !isAlone}<th><span class="hide">Actions</span></th>{/if}
      </tr>
    </thead>
    <tbody>
      {#each cluster.nodes as node (node.id)}
        {const { id, address, rack, voter, disk, replicas, leaders } = $derived(node)}
        {const rates = $derived(samples.rates(nodeMetric(id, 'records_in'), 180))}
        {const pending = $derived(node.pending_level ? ` (${node.pending_level} pending)` : '')}
        {const level = $derived(`, level ${node.feature_level}${pending}`)}
        {const isSilent = $derived(!node.alive || samples.latest?.cluster?.missing_nodes.includes(id))}
        <tr>
          <td><b>Node {id}</b> <small class="opt">{address}{rack ? `, rack ${rack}` : ''}</small></td>
          <td class={{ fail: !node.alive }}>
            <Status {...statusOf(node)} />
            <small class="role">
              {id === cluster.controller ? 'controller' : voter ? 'voter' : 'learner'}{level}
            </small>
            {#each cluster.broken_links?.filter(({ from }) => from === id) ?? [] as { to } (to)}
              <small class="role fail">cannot call node {to}</small>
            {/each}
            {#if node.clock_skew}<small class="role wait">clock {formatSkew(node.clock_skew)}</small>{/if}
          </td>
          <td class="opt"><Sparkline values={rates} /></td>
          {#if isSilent}
            <td class="num opt dim" colspan="3">does not report</td>
          {:else}
            <td class="num opt">{formatRate(rates.at(-1) ?? 0)}</td>
            <td class="num opt">{formatRate(samples.rate(nodeMetric(id, 'records_out')))}</td>
            <td class="num opt">{readers.value?.filter((reader) => reader.node === id).length}</td>
          {/if}
          <td class="bar disk">
            {#if disk}
              {const tone = $derived(DISK_TONES[disk.state])}
              <Meter value={disk.total_bytes - disk.free_bytes} max={disk.total_bytes} {tone} />
              <small class={tone}>
                {#if tone}<b>{tone === 'fail' ? 'full' : 'low'}:</b>{/if}
                {formatBytes(disk.free_bytes)} <span class="opt">of {formatBytes(disk.total_bytes)}</span> free
              </small>
            {:else}<span class="dim">unknown</span>{/if}
          </td>
          <td class="bar opt">
            <Meter value={replicas} inner={leaders} max={replicasMax} />
            <small>{plural(replicas, 'replica')}, leads {formatCount(leaders)}</small>
          </td>
          {#if !isAlone}
            <td class="buttons">
              {#if node.draining}
                <button
                  class="btn small"
                  aria-label="Resume node {id}"
                  onclick={() => resume.run(() => change(id, 'resume'))}
                >
                  Resume
                </button>
              {:else}
                <button class="btn small" aria-label="Drain node {id}" onclick={() => (toDrain = node)}>
                  Drain
                </button>
              {/if}
            </td>
          {/if}
        </tr>
      {/each}
    </tbody>
  </table>
</Scroller>
<Problem error={resume.error} />

{#if toDrain}
  {const { id, replicas } = $derived(toDrain)}
  <FormDialog
    title="Drain node {id}"
    action="Move {plural(replicas, 'replica')} away"
    onsubmit={() => change(id, 'drain')}
    onclose={() => (toDrain = undefined)}
  >
    <p>
      Its leaders and replicas move to other nodes, and it gets no new ones. No record is lost, and clients
      continue. Afterwards, <code>levada cluster remove {id}</code> removes the node permanently.
    </p>
  </FormDialog>
{/if}

<style>
  td {
    height: 56px;
    padding-block: 4px;
  }
  small {
    display: block;
    font-size: 12px;
    font-variant-numeric: tabular-nums;
  }
  small:not(.wait, .fail) {
    color: var(--ink-3);
  }
  .role {
    margin-left: 15px;
  }
  .bar {
    width: 19%;
    padding-top: 6px;
  }
  .bar small {
    margin-top: 6px;
  }

  @media (min-width: 761px) {
    .disk {
      padding-left: 32px;
    }
  }
  @media (max-width: 760px) {
    small.opt {
      display: none;
    }
  }
</style>
