<!-- @component The bytes on disk, in the store and between them, as large numbers. -->
<script lang="ts">
  import type { Usage } from '../../api/store';
  import Figures, { type Figure } from '../../components/Figures.svelte';
  import { formatBytes } from '../../format';

  let { usage, more = [] }: { usage: Usage; more?: Figure[] } = $props();
</script>

<Figures
  figures={[
    ['On disk', formatBytes(usage.local_bytes), 'without replicas'],
    ['In object storage', formatBytes(usage.store_bytes)],
    ['Not uploaded yet', formatBytes(usage.pending_bytes)],
    ...more,
  ]}
/>
