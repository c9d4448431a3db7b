<!-- @component Produces the lines of an NDJSON file, after the user has seen how they are read. -->
<script lang="ts">
  import Field from '../../components/Field.svelte';
  import FileDrop from '../../components/FileDrop.svelte';
  import Problem from '../../components/Problem.svelte';
  import { formatBytes } from '../../format';
  import { Action } from '../../state/resource.svelte';
  import { looksLikeRecord, readLines, removePosition, wrapValue } from './ndjson';
  import { Sender } from './sender.svelte';
  import SendResult from './SendResult.svelte';

  let { topic }: { topic: string } = $props();

  const opening = new Action();
  const sender = new Sender();
  let chosen = $state.raw<{ file: File; firstLine: string }>();
  let linesAreRecords = $state(false);
  let keyPointer = $state('');

  async function open(file: File) {
    chosen = undefined;
    for await (const { lines } of readLines(file)) {
      chosen = { file, firstLine: lines[0]?.text ?? '' };
      linesAreRecords = looksLikeRecord(chosen.firstLine);
      return;
    }
    throw new Error(`${file.name} is empty.`);
  }

  function toRecord(line: string): string {
    return linesAreRecords ? removePosition(line) : wrapValue(line, keyPointer);
  }

  function send(event: SubmitEvent) {
    event.preventDefault();
    if (chosen) void sender.sendFile(topic, chosen.file, toRecord);
  }
</script>

<form class="stack" onsubmit={send}>
  {#if !sender.busy}
    <FileDrop
      label="Drop an NDJSON file here"
      accept=".ndjson,.jsonl,.json,.txt"
      onfile={(file) => opening.run(() => open(file))}
    />
  {/if}
  <Problem error={opening.error} />
  {#if chosen}
    <Field label="Each line is">
      <select bind:value={linesAreRecords} disabled={sender.busy}>
        <option value={false}>A value</option>
        <option value={true}>A record with key, value and headers</option>
      </select>
    </Field>
    {#if !linesAreRecords}
      <Field label="Key field" hint="A JSON pointer such as /id. Leave it empty for records without a key.">
        <input class="mono" pattern="/.*" bind:value={keyPointer} disabled={sender.busy} />
      </Field>
    {/if}
    <p class="clip mid">First record: <code>{toRecord(chosen.firstLine).slice(0, 200)}</code></p>
    <div class="actions">
      <button class="btn" disabled={!topic}>Produce the file</button>
      <span class="mid clip">
        {chosen.file.name}, {formatBytes(chosen.file.size)}{topic ? '' : '. Enter a topic first.'}
      </span>
    </div>
  {/if}
  <SendResult {sender} />
</form>
