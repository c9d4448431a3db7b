<!-- @component The topic with the rules of the module at `pointer`. -->
<script lang="ts">
  import DraftField from './DraftField.svelte';
  import type { Draft } from './draft.svelte';

  let { draft, pointer }: { draft: Draft; pointer: string } = $props();
</script>

<DraftField
  {draft}
  pointer="{pointer}/rules_topic"
  label="Rules topic"
  list="topics"
  placeholder="None"
  hint="A compacted topic. The module gets its keys and values in the field rules of its config."
/>
