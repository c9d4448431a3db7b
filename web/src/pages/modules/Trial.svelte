<!-- @component The trial of a module's last activation: with its reason and consequences, or `short` for a list. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import { formatDuration } from '../../format';
  import { now } from '../../state/clock';

  let { trial, short = false }: { trial: Schemas['ModuleTrial']; short?: boolean } = $props();

  const STATES = {
    running: { kind: 'waiting', text: 'is on trial' },
    passed: { kind: 'running', text: 'has passed its trial' },
    'rolled-back': { kind: 'failed', text: 'was rolled back' },
  } as const;

  const { version, previous, state, ends_at, reason } = $derived(trial);
  const { kind, text } = $derived(STATES[state]);
</script>

{#if short}
  <p class="mid" title={reason}><Status {kind} text="version {version} {text}" /></p>
{:else}
  <div class="sheet {kind}" role="region" aria-label="Trial">
    <div class="head">
      <h2 aria-live="polite"><Status {kind} text="Version {version} {text}" /></h2>
      <span class="end mid num">
        {#if state === 'running'}{formatDuration(1000 * Math.max(1, Math.ceil((ends_at - now()) / 1000)))} left
        {:else}<Time ms={ends_at} ago />{/if}
      </span>
    </div>
    {#if reason}<p>{reason}</p>{/if}
    <p class="mid">
      {#if state === 'running'}
        If a call fails, the broker repeats it with version {previous}. If that succeeds, version {previous} becomes
        active again.
      {:else if state === 'passed'}
        It stays active, and version {previous} no longer repeats failed calls.
      {:else}
        Version {previous} is active again.
      {/if}
    </p>
  </div>
{/if}

<style>
  .sheet {
    margin-top: 20px;
    padding: 12px 16px;
    overflow-wrap: anywhere;
  }
  .waiting {
    border-color: var(--wait-mark);
  }
  .failed {
    border-color: var(--fail-mark);
  }
  .head {
    margin-bottom: 4px;
  }
</style>
