<!-- @component On a broker without a login: what turns it on. An anonymous user can log in as the operator here. -->
<script lang="ts">
  import Notice from '../components/Notice.svelte';
  import { session } from '../state/session.svelte';
  import LoginForm from './LoginForm.svelte';
  import OperatorHelp from './OperatorHelp.svelte';

  const forcedOff = $derived(session.login?.warnings.some(({ code }) => code === 'auth-off'));
</script>

{#snippet consequence()}
  The first token, grant or quota of a principal enables authentication, immediately and on every node.
  Clients without a token are then rejected.
  {#if forcedOff}Start the broker without <code class="nb">--auth=off</code> first.{/if}
{/snippet}

{#if session.isAnonymous}
  <section class="sheet" aria-labelledby="first-principal">
    <div class="stack">
      <div>
        <h2 id="first-principal">Authentication is not enabled yet</h2>
        <p class="mid">{@render consequence()} So only the operator may do that.</p>
      </div>
      <OperatorHelp />
    </div>
    <LoginForm operator />
  </section>
{:else if !session.login?.required}
  <div class="open"><Notice title="Authentication is off">{@render consequence()}</Notice></div>
{/if}

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 340px;
    gap: 24px 56px;
    max-width: 920px;
    margin-top: 24px;
    padding: 24px;
  }
  h2 {
    margin-bottom: 4px;
    font-size: 17px;
    line-height: 24px;
  }
  .open {
    margin-top: 20px;
  }

  @media (max-width: 1000px) {
    section {
      grid-template-columns: minmax(0, 1fr);
      padding: 16px;
    }
  }
</style>
