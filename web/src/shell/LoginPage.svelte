<!-- @component The page of a user who is not logged in, and of the moment before the broker has said so. -->
<script lang="ts">
  import LoginForm from '../access/LoginForm.svelte';
  import OperatorHelp from '../access/OperatorHelp.svelte';
  import Notice from '../components/Notice.svelte';
  import State from '../components/State.svelte';
  import { session } from '../state/session.svelte';
  import Brand from './Brand.svelte';
  import ThemeButton from './ThemeButton.svelte';

  /** Moves the focus into the form, because the page that had the focus is gone. */
  function focusForm(form: HTMLElement) {
    form.querySelector<HTMLElement>('button, input')?.focus();
  }
</script>

<svelte:head><title>{session.login ? 'Log in · Levada' : 'Levada'}</title></svelte:head>

<header><Brand /><ThemeButton /></header>
{#if session.login}
  <!-- A channel with a closed gate. -->
  <div class="channel"><i></i></div>
  <main class="stack">
    <div>
      <h1>Log in</h1>
      <p>The broker at <b>{location.host}</b> requires authentication.</p>
    </div>
    <div role="alert" hidden={!session.notice}>
      {#if session.notice}<Notice title={session.notice.title}>{session.notice.text}</Notice>{/if}
    </div>
    <div class="sheet" {@attach focusForm}><LoginForm /></div>
    <div class="help"><OperatorHelp /></div>
  </main>
{:else}
  <main>
    {#if session.error}
      <State kind="error" title="Cannot open the dashboard" text={session.error.message} />
    {:else}
      <State kind="loading" title="Connecting to the broker" />
    {/if}
  </main>
{/if}

<style>
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    height: 56px;
    padding: 0 var(--page-margin) 0 20px;
  }
  main {
    width: min(400px, 100vw - 32px);
    margin: 0 auto;
    padding: 36px 0 48px;
    overflow-wrap: anywhere;
  }
  .channel {
    height: 36px;
    margin-top: 8vh;
    border-block: 1px dashed var(--line-2);
  }
  i {
    position: relative;
    display: block;
    width: max(16px, 50% - 200px);
    height: 36px;
    margin-top: -1px;
    border-block: 1px solid var(--bank);
    background: linear-gradient(var(--sheet) 9px, var(--water) 9px 10px, var(--water-fill) 10px);
  }
  i::after {
    content: '';
    position: absolute;
    inset: -12px -4px -1px auto;
    width: 4px;
    border-radius: 2px 2px 0 0;
    background: var(--ink);
  }
  .sheet {
    padding: 20px;
  }
  .help {
    margin-top: 12px;
  }
</style>
