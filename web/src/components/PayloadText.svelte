<!-- @component A key, header or short value in a line. Null, empty and bytes have a mark that no text can imitate. -->
<script lang="ts">
  import { byteLength, firstBytes, NULL_KEY, toHex, type Payload } from '../records/payload';

  let { payload, limit = 200 }: { payload: Payload; limit?: number } = $props();
</script>

{#if payload === null}
  <i class="tag">null</i>
{:else if payload === NULL_KEY}
  <i class="tag" title="The key of the NULL group, which is stored as U+FFFE">NULL</i>
{:else if payload === ''}
  <i class="tag">empty</i>
{:else if typeof payload === 'string'}
  <span class="mono">{payload.slice(0, limit)}{payload.length > limit ? '…' : ''}</span>
{:else}
  <i class="tag">bytes</i>
  <span class="mono">{toHex(firstBytes(payload, limit))}{byteLength(payload) > limit ? '…' : ''}</span>
{/if}

<style>
  i {
    font-style: normal;
  }
</style>
