<!-- @component The lines that show a chart on a user's own page, and those of the page's server. -->
<script lang="ts">
  import { api } from '../../api/client';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Dialog from '../../components/Dialog.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { session } from '../../state/session.svelte';
  import { embeddingHtml, ticketRoute, type Embedding } from './charts';

  interface Props {
    chart: Omit<Embedding, 'url' | 'needsTicket'>;
    runsOnce: boolean;
    onclose: () => void;
  }
  let { chart, runsOnce, onclose }: Props = $props();

  let wantsLive = $state(true);
  let wantsTicket = $state(false);
  const needsLogin = $derived(session.login?.required ?? false);
  const sql = $derived(runsOnce && wantsLive ? `LIVE ${chart.sql}` : chart.sql);
  const from = $derived(chart.from);
  const needsTicket = $derived(needsLogin || wantsTicket);
  const embedding = $derived({ url: location.origin, ...chart, sql, needsTicket });

  /** What the broker will say about the query when the user's server asks for the ticket. */
  async function checkTicket(sql: string, from?: string): Promise<string[]> {
    const body = { queries: { chart: { sql, from } }, lifetime_ms: 1000 };
    const answer = await api.POST('/v1/tickets', { body }).catch(() => undefined);
    if (answer?.error?.code === 'invalid-sql') return [answer.error.detail];
    return answer?.data?.warnings?.map(({ detail }) => detail) ?? [];
  }
</script>

<Dialog title="Show this chart on your page" {onclose}>
  {#if runsOnce}
    <label class="check"><input type="checkbox" bind:checked={wantsLive} /> Keep the chart up to date</label>
  {/if}
  {#if !needsLogin}
    <label class="check">
      <input type="checkbox" bind:checked={wantsTicket} /> Let my own server give the page a ticket
    </label>
  {/if}
  <CodeSheet title="HTML" text={embeddingHtml(embedding)} />
  {#if needsTicket}
    {#await checkTicket(sql, from) then causes}<Warnings {causes} />{/await}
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
    <p class="wait">
      Authentication is off on this broker, so a page of an allowed origin may also write and delete.
    </p>
  {/if}
  <div class="actions"><button class="btn" onclick={onclose}>Close</button></div>
</Dialog>

<style>
  .actions {
    justify-content: end;
  }
</style>
