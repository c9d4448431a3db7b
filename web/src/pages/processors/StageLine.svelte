<!-- @component Stages in a line, with the counts between them. Narrow screens list them from top to bottom. -->
<script lang="ts">
  import Channel from '../../components/Channel.svelte';
  import { formatCount } from '../../format';
  import type { Stage } from './stages';

  let {
    label,
    stages,
    rate,
    endsInJoin,
  }: { label: string; stages: Stage[]; rate?: number; endsInJoin?: boolean } = $props();
</script>

<ol aria-label={label}>
  {#each stages as stage, index (index)}
    {const { count, spills = [], others = [] } = $derived(stage)}
    {const continues = $derived(endsInJoin || index < stages.length - 1)}
    <li class={{ last: !continues }}>
      <div class={{ basin: others.length > 0 }}>
        {#each [stage, ...others] as { name, note, link, isTopic }, position (position)}
          {const href = $derived(rate === undefined ? undefined : link)}
          <svelte:element
            this={href ? 'a' : 'div'}
            class={['stage', { topic: isTopic }]}
            {href}
            title="{name}: {note}"
          >
            <b class="clip">{name}</b> <small class="dim clip">{note}</small>
          </svelte:element>
        {/each}
      </div>
      {#if continues}
        <div class="passed">
          {#if count !== undefined}<small class="mid num">
              {formatCount(count)} <span class="hide">passed on</span>
            </small>{/if}
          <svg aria-hidden="true"><Channel d="M0 8H1200" rate={rate ?? 0} rateMax={(rate ?? 0) * 8} /></svg>
        </div>
      {/if}
      {#if spills.some((spill) => spill.count > 0)}
        <div class="spill actions num">
          {#each spills.filter((spill) => spill.count > 0) as spill (spill.text)}<a
              class={spill.failed ? 'fail' : 'wait'}
              href={spill.link}
            >
              <b>{formatCount(spill.count)} {spill.text}</b>
            </a>{/each}
        </div>
      {/if}
    </li>
  {/each}
</ol>

<style>
  ol {
    display: flex;
    flex-wrap: wrap;
    row-gap: 12px;
  }
  li {
    display: grid;
    flex: 1;
    grid-template-columns: auto minmax(var(--channel-length, 56px), 1fr);
    align-content: start;
  }
  .last {
    display: block;
    flex: none;
  }
  small {
    font-size: 11px;
    line-height: 16px;
  }
  .stage {
    display: grid;
    align-content: center;
    width: max-content;
    min-width: 132px;
    max-width: var(--stage-width, 200px);
    height: 48px;
    padding: 0 16px;
    border: 1px solid var(--line-2);
    border-radius: 24px;
    background: var(--sheet);
    text-align: center;
  }
  .topic {
    border-color: var(--bank);
    border-radius: 3px;
  }
  .basin {
    --stage-width: 260px;
    display: grid;
    gap: 4px;
    width: max-content;
    margin-top: -5px;
    padding: 4px;
    border: 1px solid var(--bank);
    border-radius: 6px;
    background: var(--water-fill);
  }
  .basin .stage {
    width: auto;
  }
  a:hover b {
    text-decoration: underline;
    text-underline-offset: 3px;
  }
  .passed {
    position: relative;
    line-height: 16px;
    text-align: center;
  }
  svg {
    position: absolute;
    top: 16px;
    width: 100%;
    height: 16px;
    overflow: hidden;
  }
  .spill {
    grid-column: 1 / -1;
    align-items: end;
    padding-left: 64px;
  }
  .spill::before {
    content: '';
    width: 16px;
    height: 18px;
    margin-bottom: 11px;
    border: dashed var(--wait-mark);
    border-width: 0 0 1.5px 1.5px;
    border-bottom-left-radius: 9px;
  }
  .spill a {
    line-height: 24px;
  }

  @media (max-width: 760px) {
    ol {
      display: block;
    }
    .stage,
    .basin {
      width: 200px;
      margin: 0;
    }
    .passed {
      grid-area: 2 / 1;
      height: 24px;
      padding-left: 112px;
      line-height: 22px;
      text-align: left;
    }
    svg {
      top: 4px;
      left: 88px;
      width: 24px;
      rotate: 90deg;
    }
    .spill {
      grid-area: 1 / 2;
      align-items: center;
      row-gap: 0;
      padding: 0;
    }
    .spill::before {
      height: 0;
      margin: 0;
      border-radius: 0;
    }
  }
</style>
