<!-- @component Saves the rows of the table as a file. -->
<script lang="ts">
  import Dialog from '../../components/Dialog.svelte';
  import { plural } from '../../format';
  import { saveFile, toCsv, toNdjson } from '../../records/export';
  import type { StoredRecord } from '../../records/payload';

  let { topic, records, onclose }: { topic: string; records: StoredRecord[]; onclose: () => void } = $props();

  function save(extension: string, text: string) {
    saveFile(`${topic}.${extension}`, text);
    onclose();
  }
</script>

<Dialog title="Export {plural(records.length, 'record')}" {onclose}>
  <p class="mid">
    The file has the rows of the table, oldest first, with complete keys, values and headers. In the CSV file,
    a string that begins like a formula (= + - @) gets an apostrophe before it. Import its columns as text:
    otherwise a spreadsheet rounds long numbers.
  </p>
  <div class="actions">
    <button class="btn go" onclick={() => save('ndjson', toNdjson(records))}>Save as NDJSON</button>
    <button class="btn" onclick={() => save('csv', toCsv(records))}>Save as CSV</button>
    <button class="btn" onclick={onclose}>Cancel</button>
  </div>
</Dialog>
