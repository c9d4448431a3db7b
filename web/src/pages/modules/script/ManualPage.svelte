<!-- @component A page of the manual about scripts. The broker has these pages, so they fit its version and need no internet. -->
<script lang="ts">
  import { lexer, type MarkedToken, type Token } from 'marked';
  import { ApiError } from '../../../api/client';
  import Loaded from '../../../components/Loaded.svelte';
  import PageTitle from '../../../components/PageTitle.svelte';
  import Scroller from '../../../components/Scroller.svelte';
  import { href } from '../../../links';
  import { Resource } from '../../../state/resource.svelte';

  let { page }: { page: string } = $props();

  /** The build of the program embeds these. */
  const PAGES = new Map([
    ['scripts', 'Scripts'],
    ['editor', 'The editor'],
    ['values', 'Values'],
    ['aggregators', 'Aggregators'],
    ['stateful', 'State and timers'],
  ]);

  const resource = new Resource(async () => {
    const response = await fetch(`/manual/${PAGES.has(page) ? page : 'scripts'}.md`);
    if (!response.ok) throw new ApiError(`The broker returned status ${response.status}.`);
    return lexer(await response.text());
  });
  const first = $derived(resource.value?.[0]);

  /** A link to a page that the broker does not have stays text. */
  function addressOf(link: string): string | undefined {
    const manual = /^(\w+)\.md(#|$)/.exec(link)?.[1] ?? '';
    return PAGES.has(manual) ? href('modules', undefined, { manual }) : undefined;
  }
</script>

<PageTitle title={first?.type === 'heading' ? String(first.text) : 'The manual'} />
<nav class="tabs" aria-label="Pages of the manual">
  {#each PAGES as [manual, title] (manual)}
    <a href={href('modules', undefined, { manual })} aria-current={manual === page ? 'page' : undefined}>
      {title}
    </a>
  {/each}
</nav>
<Loaded {resource} what="the manual">
  {#snippet children(tokens)}<article class="stack">{@render parts(tokens.slice(1))}</article>{/snippet}
</Loaded>

{#snippet parts(tokens: Token[] = [])}
  {#each tokens as MarkedToken[] as token, index (index)}
    {#if token.type === 'heading'}
      <svelte:element this={token.depth > 2 ? 'h3' : 'h2'}>{@render parts(token.tokens)}</svelte:element>
    {:else if token.type === 'paragraph'}
      <p>{@render parts(token.tokens)}</p>
    {:else if token.type === 'code'}
      <pre class="sheet">{token.text}</pre>
    {:else if token.type === 'list'}
      <svelte:element this={token.ordered ? 'ol' : 'ul'}>
        {#each token.items as item (item)}<li>{@render parts(item.tokens)}</li>{/each}
      </svelte:element>
    {:else if token.type === 'table'}
      <Scroller label="Table">
        <table>
          <thead>
            <tr>
              {#each token.header as cell (cell)}<th>{@render parts(cell.tokens)}</th>{/each}
            </tr>
          </thead>
          <tbody>
            {#each token.rows as row (row)}<tr>
                {#each row as cell (cell)}<td class="prose">{@render parts(cell.tokens)}</td>{/each}
              </tr>{/each}
          </tbody>
        </table>
      </Scroller>
    {:else if token.type === 'codespan'}
      <code>{token.text}</code>
    {:else if token.type === 'strong' || token.type === 'em'}
      <svelte:element this={token.type === 'em' ? 'em' : 'b'}>{@render parts(token.tokens)}</svelte:element>
    {:else if token.type === 'link' && addressOf(token.href)}
      <a class="link" href={addressOf(token.href)}>{@render parts(token.tokens)}</a>
    {:else if 'tokens' in token}
      {@render parts(token.tokens)}
    {:else if token.type === 'text' || token.type === 'escape'}
      {token.text}
    {/if}
  {/each}
{/snippet}

<style>
  article {
    gap: 12px;
    max-width: 780px;
    margin-top: 24px;
    font-size: 14px;
    line-height: 22px;
    overflow-wrap: anywhere;
  }
  h2 {
    margin-top: 20px;
    font-size: 17px;
  }
  h3 {
    margin-top: 8px;
    font-size: 14px;
  }
  pre {
    padding: 12px 16px;
    line-height: 20px;
  }
  code {
    padding: 1px 4px;
    border-radius: 3px;
    background: var(--sunk);
  }
  ul,
  ol {
    padding-left: 20px;
    list-style: revert;
  }
  li + li {
    margin-top: 4px;
  }
</style>
