<!-- @component What the check of a database has found, each finding with the statement that mends it. -->
<script lang="ts">
  import CopyButton from '../../components/CopyButton.svelte';
  import type { Finding } from './mirror';

  let { findings }: { findings: Finding[] } = $props();
</script>

<ul aria-label="Findings">
  {#each findings as { severity, detail, statement }, index (index)}
    <li class={severity}>
      <p><b>{severity === 'error' ? 'Problem' : 'Warning'}</b> {detail}</p>
      {#if statement}
        <div class="sheet">
          <pre>{statement}</pre>
          <CopyButton text={statement} />
        </div>
      {/if}
    </li>
  {/each}
</ul>

<style>
  ul,
  li {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
  li {
    padding: 8px 12px;
    border-radius: 5px;
    background: var(--wait-fill);
    overflow-wrap: anywhere;
  }
  .error {
    background: var(--fail-fill);
  }
  b {
    margin-right: 12px;
  }
  .sheet {
    position: relative;
    display: flex;
    align-items: center;
    gap: 12px;
    margin-bottom: 4px;
    padding: 4px 4px 4px 12px;
  }
  pre {
    flex: 1;
    min-width: 0;
    white-space: pre-wrap;
  }
</style>
