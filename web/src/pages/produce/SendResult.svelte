<!-- @component The progress and the result of a sender. Sending stops when the user leaves the page. -->
<script lang="ts">
  import Problem from '../../components/Problem.svelte';
  import { formatCount, plural } from '../../format';
  import { href, recordHref } from '../../links';
  import type { Sender } from './sender.svelte';

  let { sender }: { sender: Sender } = $props();

  const { topic, last } = $derived(sender);

  $effect(() => () => (sender.stopped = true));
</script>

{#if topic && (sender.stored > 0 || !sender.error)}
  <div class="actions">
    {#if sender.busy}
      <button class="btn small" type="button" onclick={() => (sender.stopped = true)}>Stop</button>
      {#if sender.progress > 0}<progress aria-label="Sent" value={sender.progress}></progress>
      {:else}<progress aria-label="Sent"></progress>{/if}
    {/if}
    <p class="num" role="status" aria-busy={sender.busy}>
      {#if sender.stopped && !sender.busy}Stopped.{/if}
      <b>Stored {plural(sender.stored, 'record')}</b> in
      <a class="link" href={href('topics', topic)}>{topic}</a>.
      {#if sender.rejected}<span class="fail">Rejected {formatCount(sender.rejected)}.</span>{/if}
      {#if last?.partition !== undefined && last.offset !== undefined}
        <a class="link" href={recordHref(topic, last.partition, last.offset)}>
          Open partition {last.partition}, offset {formatCount(last.offset)}
        </a>
      {/if}
    </p>
  </div>
{/if}
<Problem error={sender.error} />
{#if sender.notes.length > 0}
  <ul class="mid" aria-label="Notes on the file">
    {#each sender.notes as note, index (index)}<li>{note}</li>{/each}
  </ul>
{/if}
{#if sender.rejected}
  <ul class="mid" aria-label="Rejected records">
    {#each sender.rejections as rejection (rejection)}<li>{rejection}</li>{/each}
    {#if sender.rejected > sender.rejections.length}<li>
        and {formatCount(sender.rejected - sender.rejections.length)} more
      </li>{/if}
  </ul>
{/if}
