<!-- @component Moves a group or processor to another position. It shows the old and the new offsets first. -->
<script lang="ts" module>
  export interface ResetPreview {
    moves: { topic: string; partition: number; from: number; to: number }[];
    /** A note on what else the reset discards. */
    note?: string;
  }
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';
  import { formatCount, plural } from '../format';
  import { Resource } from '../state/resource.svelte';
  import Confirm from './Confirm.svelte';
  import Problem from './Problem.svelte';
  import Scroller from './Scroller.svelte';
  import StartField from './StartField.svelte';

  interface Props {
    name: string;
    /** Performs or previews the reset. `target` is an offset, `earliest`, `latest` or `time:MS`. */
    reset: (target: string | number, dryRun: boolean) => Promise<ResetPreview>;
    onclose: () => void;
    children?: Snippet;
  }
  let { name, reset, onclose, children }: Props = $props();

  let target = $state<string | number>('earliest');

  const request = new Resource(async () => ({ target, ...(await reset(target, true)) }), 2000);
  const preview = $derived(!request.error && request.value?.target === target ? request.value : undefined);

  function describeMove(distance: number): string {
    if (distance === 0) return 'no change';
    return distance > 0
      ? `skips ${plural(distance, 'offset')}`
      : `reads ${plural(-distance, 'offset')} again`;
  }
</script>

<Confirm
  title="Reset {name}"
  {name}
  action="Reset {name}"
  disabled={!preview}
  onconfirm={() => reset(target, false)}
  {onclose}
>
  {@render children?.()}
  <StartField label="Continue at" withOffset onchange={(chosen) => (target = chosen)} />
  <Problem error={request.error} />
  {#if preview}
    <Scroller label="Preview" maxHeight="200px">
      <table>
        <thead>
          <tr><th>Partition</th><th class="num">Old</th><th class="num">New</th><th>Effect</th></tr>
        </thead>
        <tbody>
          {#each preview.moves as { topic, partition, from, to }, index (index)}
            <tr>
              <td>{topic} {partition}</td><td class="num">{formatCount(from)}</td><td class="num">
                <b>{formatCount(to)}</b>
              </td><td class={to > from ? 'fail' : 'mid'}>{describeMove(to - from)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    {#if preview.note}<p>{preview.note}</p>{/if}
  {/if}
</Confirm>
