<!-- @component Makes a persistent query from a SELECT. It shows the statement that it will run. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { runStatement } from './requests';
  import { quoteName } from './text';

  interface Props {
    query: string;
    /** The kind of object that the query probably creates. */
    kind: Schemas['SqlKind'] | 'materialized view';
    from?: string;
    onsaved: (lines: Schemas['SqlLine'][]) => void;
    onclose: () => void;
  }
  let { query, kind, from, onsaved, onclose }: Props = $props();

  let name = $state('');
  const sql = $derived(`CREATE ${kind.toUpperCase()} ${quoteName(name.trim() || 'name')} AS\n${query};`);
</script>

<FormDialog
  title="Save the query as a {kind}"
  action="Create {kind}"
  disabled={!name.trim()}
  onsubmit={async () => onsaved(await runStatement({ sql, from }))}
  {onclose}
>
  <p>The broker keeps the query running, also after a restart, and writes its rows to a topic.</p>
  <Field label="Name" hint="Also the name of the topic and of the processor">
    <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={name} />
  </Field>
  <Field label="Kind">
    <select bind:value={kind}>
      <option value="stream">Stream: each row is a new record</option>
      <option value="table">Table: one row for each key</option>
      <option value="materialized view">Materialized view: the rows of any query, kept up to date</option>
    </select>
  </Field>
  <Scroller label="Statement" maxHeight="200px"><pre>{sql}</pre></Scroller>
</FormDialog>

<style>
  pre {
    padding: 8px 12px;
  }
</style>
