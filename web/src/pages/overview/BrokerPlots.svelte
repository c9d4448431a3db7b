<!-- @component The six most important numbers of the broker over time. -->
<script lang="ts">
  import Plot from '../../components/Plot.svelte';
  import { formatBytes } from '../../format';
  import { samples } from '../../state/samples.svelte';
</script>

<div>
  <Plot title="Records in" unit="/s" values={samples.rates(({ broker }) => broker.records_in)} />
  <Plot title="Records out" unit="/s" values={samples.rates(({ broker }) => broker.records_out)} />
  <Plot title="Rejected" unit="/s" values={samples.rates(({ broker }) => broker.records_rejected)} />
  <Plot title="On disk" format={formatBytes} values={samples.series(({ broker }) => broker.log_bytes)} />
  <Plot title="Write latency, p99" unit="ms" values={samples.series(({ broker }) => broker.write_p99_ms)} />
  <Plot title="Module CPU" unit="ms/s" values={samples.rates(({ broker }) => broker.module_cpu_ms)} />
</div>

<style>
  div {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 28px var(--page-margin);
  }
</style>
