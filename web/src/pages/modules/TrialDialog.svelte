<!-- @component Asks for the length of a trial, and activates a version with it. -->
<script lang="ts">
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { formatDuration } from '../../format';

  interface Props {
    version: number;
    fallback: number;
    activate: (trialMs: number) => Promise<void>;
    onclose: () => void;
  }
  let { version, fallback, activate, onclose }: Props = $props();

  const LENGTHS_MS = [1, 10, 60, 360, 1440].map((minutes) => minutes * 60_000);
  let trialMs = $state(600_000);
</script>

<FormDialog
  title="Activate version {version} with a trial"
  action="Begin the trial"
  onsubmit={() => activate(trialMs)}
  {onclose}
>
  <p>
    A trial is a canary release with automatic rollback. If a call of a processor or a validator fails during
    the trial, the broker repeats it with version {fallback}. If that succeeds, version {fallback} becomes active
    again. A trial does not find wrong results that do not fail.
  </p>
  <Field label="Length of the trial">
    <select bind:value={trialMs}>
      {#each LENGTHS_MS as ms (ms)}<option value={ms}>{formatDuration(ms)}</option>{/each}
    </select>
  </Field>
</FormDialog>
