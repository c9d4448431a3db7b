<!-- @component The lines that show a chart on a user's own page, and those of the page's server. -->
<script lang="ts">
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Dialog from '../../components/Dialog.svelte';
  import { session } from '../../state/session.svelte';
  import { embeddingHtml, ticketRoute, type Embedding } from './charts';

  interface Props {
    chart: Omit<Embedding, 'url' | 'needsTicket'>;
    isLive: boolean;
    onclose: () => void;
  }
  let { chart, isLive, onclose }: Props = $props();

  let wantsTicket = $state(false);
  const needsLogin = $derived(session.login?.required ?? false);
  const embedding = $derived({ url: location.origin, ...chart, needsTicket: needsLogin || wantsTicket });
</script>

<Dialog title="Show this chart on your page" {onclose}>
  {#if !needsLogin}
    <label class="check">
      <input type="checkbox" bind:checked={wantsTicket} /> Let my own server give the page a ticket
    </label>
  {/if}
  <CodeSheet title="HTML" text={embeddingHtml(embedding)} />
  {#if embedding.needsTicket}
    <CodeSheet title="Your server, with Express" text={ticketRoute(embedding)} />
    <p>
      The ticket allows only this query. To show each user only their own rows, add
      <code class="nb">WHERE customer = ?</code> to the query, and
      <code class="nb">params: [request.user.id]</code>
      after <code>sql</code>. Never put a token into a page.
    </p>
  {:else}
    <p>
      Serve the page over HTTP, not as a file. The broker must allow the origin of the page, for example with
      <code class="nb">--allowed-origins http://127.0.0.1:5500</code>.
    </p>
    <p class="wait">This broker has no login, so a page of an allowed origin may also write and delete.</p>
  {/if}
  {#if !isLive}<p>
      The query runs once when the page loads. With <code>EMIT CHANGES</code>, the chart stays up to date.
    </p>{/if}
  <div class="actions"><button class="btn" onclick={onclose}>Close</button></div>
</Dialog>

<style>
  .actions {
    justify-content: end;
  }
</style>
