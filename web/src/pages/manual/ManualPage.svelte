<!-- @component A page of the manual. The broker embeds the pages, so they match its version and need no internet access. -->
<script lang="ts">
  import { lexer, type MarkedToken, type Token } from 'marked';
  import { ApiError } from '../../api/client';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { anchorsOf, fileUrl, INDEX, linkHref, resolveLink } from './pages';

  let { initial = INDEX }: { initial?: string } = $props();

  const wanted = $derived(router.query('page') ?? initial);
  const resource = new Resource(async () => {
    const page = fileUrl(wanted) ? wanted : INDEX;
    const response = await fetch(`/manual/${page}`);
    if (!response.ok) throw new ApiError(`The broker returned status ${response.status}.`);
    return { page, tokens: lexer(await response.text()) as MarkedToken[] };
  });
  const page = $derived(resource.value?.page ?? INDEX);
  const headings = $derived(resource.value?.tokens.filter((token) => token.type === 'heading') ?? []);
  const anchors = $derived(anchorsOf(headings.map(({ text }) => text)));
  const [title] = $derived(headings);

  // The browser cannot scroll to a heading that is rendered after the navigation.
  $effect(() => {
    if (resource.value?.page !== wanted) return;
    const heading = document.getElementById(router.hash.slice(1));
    if (heading) heading.scrollIntoView();
    else scrollTo(0, 0);
  });
</script>

<PageTitle title={title?.text.replaceAll('`', '') ?? 'Manual'}>
  {#snippet actions()}
    {#if page !== INDEX}<a class="btn" href={href('manual')}>Contents</a>{/if}
  {/snippet}
</PageTitle>
<Loaded {resource} what="the manual">
  {#snippet children({ tokens })}
    <article class="stack">{@render parts(tokens.filter((token) => token !== title))}</article>
  {/snippet}
</Loaded>

{#snippet parts(tokens: Token[] = [])}
  {#each tokens as MarkedToken[] as token, index (index)}
    {#if token.type === 'heading'}
      <svelte:element this={token.depth > 2 ? 'h3' : 'h2'} id={anchors[headings.indexOf(token)]}>
        {@render parts(token.tokens)}
      </svelte:element>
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
    {:else if token.type === 'link' && linkHref(page, token.href)}
      <a class="link" href={linkHref(page, token.href)} rel="noreferrer">{@render parts(token.tokens)}</a>
    {:else if token.type === 'image'}
      {const src = $derived(fileUrl(resolveLink(page, token.href).path))}
      {#if src}<img {src} alt={token.text} />{/if}
    {:else if token.type === 'html' && token.text === '<br>'}
      <br />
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
    max-width: 860px;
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
  img {
    max-width: 100%;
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
