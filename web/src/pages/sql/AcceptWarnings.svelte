<!-- @component Ends the warnings about past records of a stream or table. It shows nothing without such a warning. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import FormDialog from '../../components/FormDialog.svelte';
  import { runStatement } from './requests';
  import { quoteName } from './text';

  interface Props {
    result: string;
    warnings?: Schemas['WarningDetail'][];
    onchange: () => void;
  }
  let { result, warnings = [], onchange }: Props = $props();

  let isAsking = $state(false);

  async function accept() {
    await runStatement({ sql: `ACCEPT WARNINGS OF ${quoteName(result)}` });
    onchange();
  }
</script>

{#if warnings.some(({ acceptable }) => acceptable)}
  <button class="btn" onclick={() => (isAsking = true)}>Accept the warnings</button>
{/if}
{#if isAsking}
  <FormDialog
    title="Accept the warnings of {result}"
    action="End the warnings"
    onsubmit={accept}
    onclose={() => (isAsking = false)}
  >
    <p>
      No row changes. The readers of {result}, and of the results that are computed from it, are no longer
      warned of past records. The next occurrence warns again.
    </p>
  </FormDialog>
{/if}
