<!-- @component A time in the browser's zone, or its age. Hovering shows UTC with milliseconds. -->
<script lang="ts">
  import { formatAgo, formatClock, formatDate, formatDateTime, formatUtc } from '../format';
  import { now } from '../state/clock';

  let { ms, ago = false }: { ms: number; ago?: boolean } = $props();

  const absolute = $derived(formatDate(ms) === formatDate(Date.now()) ? formatClock(ms) : formatDateTime(ms));
</script>

<time class="num nb" title={formatUtc(ms)}>{ago ? formatAgo(ms, now()) : absolute}</time>
