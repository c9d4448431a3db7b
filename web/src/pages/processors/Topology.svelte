<!-- @component The way of records through a processor. The two sides of a join come before its other stages. -->
<script lang="ts">
  import StageLine from './StageLine.svelte';
  import { sidesOf, stagesOf, type Pipeline } from './stages';

  /** Without a `rate`, the processor is only a plan, whose stages have no pages to link to. */
  let { processor, rate }: { processor: Pipeline; rate?: number } = $props();

  const sides = $derived(sidesOf(processor));
</script>

<div class="topology">
  <div class={{ joins: sides }}>
    {#if sides}
      <div class="sides">
        <small class="dim" aria-hidden="true">Left side</small>
        <StageLine label="Left side" stages={sides.left} {rate} endsInJoin />
        <small class="dim" aria-hidden="true">Right side</small>
        <StageLine label="Right side" stages={sides.right} {rate} endsInJoin />
      </div>
      <small class="dim" aria-hidden="true">Both sides</small>
    {/if}
    <StageLine label="Steps" stages={stagesOf(processor)} {rate} />
  </div>
</div>

<style>
  .topology {
    container-type: inline-size;
  }
  small {
    display: block;
    margin-block: 8px 4px;
    font-size: 12px;
  }

  /* The sides flow into a basin, which feeds the join. */
  @container (min-width: 880px) {
    small {
      display: none;
    }
    .joins {
      --stage-width: clamp(132px, 28cqw - 124px, 200px);
      --channel-length: 40px;
      display: grid;
      grid-template-columns: auto auto;
      align-items: start;
    }
    .sides {
      position: relative;
      display: grid;
      gap: 16px;
      margin-right: 20px;
      padding-right: 12px;
    }
    .sides::before,
    .sides::after {
      content: '';
      position: absolute;
      border: 1px solid var(--bank);
      background: var(--water-fill);
    }
    .sides::before {
      inset: 12px 0 12px auto;
      width: 12px;
      border-radius: 6px;
    }
    .sides::after {
      inset: 53px -20px auto auto;
      width: 21px;
      height: 5px;
      border-inline: 0;
    }
    .joins > :global(ol) {
      margin-top: 32px;
    }
  }
</style>
