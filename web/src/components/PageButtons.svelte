<!-- @component Moves through a long list. It shows nothing if the list fits on one page. Pages count from 0. -->
<script lang="ts">
  import { formatCount } from '../format';

  let {
    page = $bindable(),
    size,
    total,
    what,
  }: { page: number; size: number; total: number; what: string } = $props();

  const last = $derived(Math.max(0, Math.ceil(total / size) - 1));

  $effect(() => {
    if (page > last) page = last;
  });
</script>

{#if last > 0}
  <div class="actions" role="group" aria-label="Pages of {what}">
    <button class="btn small" type="button" disabled={page === 0} onclick={() => (page -= 1)}>
      Previous
    </button>
    <button class="btn small" type="button" disabled={page === last} onclick={() => (page += 1)}>Next</button>
    <span class="dim num">
      {size > 1 ? `${formatCount(page * size + 1)} to` : ''}
      {formatCount(Math.min(total, (page + 1) * size))} of {formatCount(total)}
      {what}
    </span>
  </div>
{/if}

<style>
  div {
    margin-top: 12px;
  }
</style>
