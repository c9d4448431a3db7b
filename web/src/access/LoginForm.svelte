<!-- @component The ways to log in. The token goes to the broker once, which answers with a cookie. -->
<script lang="ts">
  import Field from '../components/Field.svelte';
  import Notice from '../components/Notice.svelte';
  import { Action } from '../state/resource.svelte';
  import { session } from '../state/session.svelte';

  interface Props {
    /** Whether only the operator token can log in, because the broker has no principals. */
    operator?: boolean;
    onlogin?: () => void;
  }
  let { operator = false, onlogin }: Props = $props();

  const request = new Action();
  const company = $derived(session.login?.oidc && !operator);
  // The browser also knows of a proxy without TLS, which the broker cannot see.
  const unencrypted = $derived(
    !isSecureContext || session.login?.warnings.some(({ code }) => code === 'no-tls'),
  );
  let token = $state('');

  async function logIn(event: SubmitEvent) {
    event.preventDefault();
    if (await request.run(() => session.logIn({ token: token.trim() }))) onlogin?.();
  }
</script>

<form class="stack" onsubmit={logIn}>
  {#if unencrypted}
    <Notice title="No TLS">
      Others on the network can read your token and your records. Start the broker with
      <code class="nb">--tls-cert</code> and <code class="nb">--tls-key</code>.
    </Notice>
  {/if}
  {#if company}
    <button class="btn go" type="button" onclick={() => session.logInWithCompany()}>
      Log in with single sign-on
    </button>
    <p class="or dim">or</p>
  {/if}
  <Field
    label={operator ? 'Operator token' : 'Token'}
    hint="The browser gets a session, and does not keep the token."
    error={request.error?.message}
  >
    <input class="mono" type="password" required autocomplete="off" placeholder="lvd_…" bind:value={token} />
  </Field>
  <span class="hide" role="alert">{request.error?.message}</span>
  <button class={['btn', { go: !company }]}>Log in</button>
</form>

<style>
  button {
    justify-content: center;
  }
  .or {
    display: grid;
    grid-template-columns: 1fr auto 1fr;
    align-items: center;
    gap: 12px;
  }
  .or::before,
  .or::after {
    content: '';
    border-top: 1px solid var(--line);
  }
</style>
