<!-- @component A rule as the end of a sentence: "may read topics that begin with orders." -->
<script lang="ts">
  import { wordsOf, type Rule } from './grants';

  let { rule }: { rule: Rule } = $props();

  const { verbs, objects } = $derived(wordsOf(rule));
</script>

<span class="mid">
  may <b>{verbs}</b>
  {objects}
  {#if rule.name}<code class="name-mark">{rule.name}</code>{/if}
</span>

<style>
  span {
    overflow-wrap: anywhere;
  }
  b {
    color: var(--ink);
  }
</style>
