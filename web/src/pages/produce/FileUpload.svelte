<!-- @component Produces the values of a file. The broker reads them; the user can say how, where the file does not show it. -->
<script lang="ts">
  import Field from '../../components/Field.svelte';
  import FileDrop from '../../components/FileDrop.svelte';
  import Problem from '../../components/Problem.svelte';
  import { formatBytes } from '../../format';
  import { readText } from '../../records/file';
  import { Action } from '../../state/resource.svelte';
  import { FORMATS, guessFormat, type Format } from './parts';
  import { Sender } from './sender.svelte';
  import SendResult from './SendResult.svelte';

  let { topic }: { topic: string } = $props();

  const START_CHARACTERS = 64 * 1024;
  const JSON_FORMATS: Format[] = ['json', 'array', 'csv'];
  /** The parameters of the route `values`, each with its label, an example, and the formats that have it. */
  const OPTIONS: [name: string, label: string, example: string, formats: Format[]][] = [
    ['key_pointer', 'Key field', 'None, or /id', JSON_FORMATS],
    ['time_pointer', 'Time field', 'Now, or /time', JSON_FORMATS],
    ['time_unit', 'Time unit', 's, ms, us or ns', JSON_FORMATS],
    ['date_order', 'Date order', 'day-first or month-first', JSON_FORMATS],
    ['encoding', 'Encoding', 'Such as windows-1252', [...JSON_FORMATS, 'text', 'records']],
    ['delimiter', 'Delimiter', 'comma, semicolon or tab', ['csv']],
    ['decimal', 'Decimal mark', 'point or comma', ['csv']],
    ['quoting', 'Quoting', 'double, or none', ['csv']],
    ['header_line', 'Header line', 'Such as 3', ['csv']],
    ['columns', 'Columns, without a header', 'Such as id, amount', ['csv']],
    ['text_columns', 'Text columns', 'Such as zip, phone', ['csv']],
  ];

  const opening = new Action();
  const sender = new Sender();
  let chosen = $state.raw<{ file: File; start: string }>();
  let format = $state<Format>('json');
  let values = $state<Record<string, string>>({});
  let showsAll = $state(false);

  const options = $derived(OPTIONS.filter(([, , , formats]) => formats.includes(format)));
  const shown = $derived(options.filter(([name]) => showsAll || name.endsWith('pointer')));

  async function open(file: File) {
    chosen = undefined;
    if (file.size === 0) throw new Error(`${file.name} is empty.`);
    // The broker reads more kinds of files than the browser, and names the others.
    const start = await readStart(file);
    chosen = { file, start };
    format = guessFormat(file.name, start);
    sender.clear();
  }

  function readStart(file: Blob, encoding?: string): Promise<string> {
    return readText(file, encoding, START_CHARACTERS).catch(() => '');
  }

  async function send(event: SubmitEvent) {
    event.preventDefault();
    if (!chosen) return;
    const { file } = chosen;
    const given = Object.fromEntries(options.map(([name]) => [name, values[name] || undefined]));
    const start = chosen.start || (await readStart(file, given.encoding));
    await sender.sendFile({ topic, file, start, format, options: given });
    // The broker's error often names an option as its remedy.
    showsAll ||= Boolean(sender.error?.problem);
  }
</script>

<form class="stack" onsubmit={send}>
  {#if !sender.busy}
    <FileDrop
      label="Drop an NDJSON file here, or JSON, CSV or text"
      onfile={(file) => opening.run(() => open(file))}
    />
  {/if}
  <Problem error={opening.error} />
  {#if chosen}
    {#if chosen.start}<p class="clip mid">It begins with <code>{chosen.start.slice(0, 200)}</code></p>{/if}
    <Field label="Format">
      <select bind:value={format} disabled={sender.busy}>
        {#each Object.entries(FORMATS) as [value, text] (value)}<option {value}>{text}</option>{/each}
      </select>
    </Field>
    {#if shown.length > 0}
      <div class="options">
        {#each shown as [name, label, example] (name)}
          <Field {label}>
            <input
              autocomplete="off"
              autocapitalize="off"
              spellcheck="false"
              placeholder={example}
              bind:value={values[name]}
              disabled={sender.busy}
            />
          </Field>
        {/each}
      </div>
    {/if}
    <div class="actions">
      <button class="btn" disabled={!topic || sender.busy}>Produce the file</button>
      {#if !showsAll}<button class="btn" type="button" onclick={() => (showsAll = true)}>
          More options
        </button>{/if}
      <span class="mid clip">
        {chosen.file.name}, {formatBytes(chosen.file.size)}{topic ? '' : '. Enter a topic first.'}
      </span>
    </div>
  {/if}
  <SendResult {sender} />
</form>

<style>
  .options {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(180px, 1fr));
    gap: 12px;
  }
</style>
