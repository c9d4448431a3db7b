<!-- @component A page of the manual. The broker embeds the pages, so they match its version and need no internet access. -->
<script lang="ts">
  import { lexer, type MarkedToken, type Token } from 'marked';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { anchorsOf, fileUrl, INDEX, linkHref, readPage, resolveLink } from './pages';
  import { withoutEmptyColumns } from './tables';

  let { initial = INDEX }: { initial?: string } = $props();

  const wanted = $derived(router.query('page') ?? initial);
  const resource = new Resource(async () => {
    const page = fileUrl(wanted) ? wanted : INDEX;
    return { page, tokens: lexer(await readPage(page)) as MarkedToken[] };
  });
  const page = $derived(resource.value?.page ?? INDEX);
  const headings = $derived(resource.value?.tokens.filter((token) => token.type === 'heading') ?? []);
  const anchors = $derived(anchorsOf(headings.map(({ text }) => text)));
  const [title] = $derived(headings);

  /** The maximum length of a short table cell. A longer cell gets room for several words on a line. */
  const SHORT_CELL_MAX = 40;

  // The browser cannot scroll to a heading or an earlier position in text that is rendered after the navigation.
  $effect(() => {
    if (resource.value?.page !== wanted) return;
    const heading = document.getElementById(router.hash.slice(1));
    const position = router.takeScrollPosition();
    if (heading && position === undefined) heading.scrollIntoView();
    else scrollTo(0, position ?? 0);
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
      {const { header, rows } = $derived(withoutEmptyColumns(token))}
      <Scroller label="Table">
        <table>
          <thead>
            <tr>
              {#each header as cell (cell)}<th>{@render parts(cell.tokens)}</th>{/each}
            </tr>
          </thead>
          <tbody>
            {#each rows as row (row)}<tr>
                {#each row as cell, column (cell)}<td class={{ long: cell.text.length > SHORT_CELL_MAX }}>
                    {#if header.length > 1 && cell.text}<span class="narrow dim">
                        {@render parts(header[column]?.tokens)}
                      </span>{/if}
                    {@render parts(cell.tokens)}
                  </td>{/each}
              </tr>{/each}
          </tbody>
        </table>
      </Scroller>
    {:else if token.type === 'codespan'}
      <code class={{ name: !token.text.includes(' ') }}>{token.text}</code>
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
    max-width: 1240px;
    margin-top: 24px;
    font-size: 14px;
    line-height: 22px;
    overflow-wrap: anywhere;
  }
  article > :global(:not(.wide)) {
    max-width: 860px;
  }
  /* A shadow marks each side that has more columns. At the table's ends, the layers that scroll with it cover the shadows. */
  article :global(.wide) {
    background:
      linear-gradient(var(--sheet), var(--sheet)) left / 16px 100% no-repeat local,
      linear-gradient(var(--sheet), var(--sheet)) right / 16px 100% no-repeat local,
      linear-gradient(to right, var(--line-2), transparent) left / 14px 100% no-repeat,
      linear-gradient(to left, var(--line-2), transparent) right / 14px 100% no-repeat var(--sheet);
  }
  th,
  td {
    padding-block: 9px;
    white-space: normal;
    overflow-wrap: normal;
  }
  th {
    padding-block: 4px;
  }
  td {
    vertical-align: top;
  }
  .long {
    min-width: 200px;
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

  @media (min-width: 761px) {
    td .name {
      white-space: nowrap;
    }
  }

  /* The cells of a row are stacked, each after the name of its column. */
  @media (max-width: 760px) {
    thead {
      display: none;
    }
    table,
    tbody,
    tr,
    td {
      display: block;
    }
    tr {
      padding: 8px 4px;
    }
    tr + tr {
      border-top: 1px solid var(--line);
    }
    td {
      height: auto;
      padding-block: 1px;
      border: 0;
      overflow-wrap: anywhere;
    }
    .narrow {
      margin-right: 4px;
      font-size: 12px;
    }
    /* A name breaks only if it is wider than the screen. */
    .name {
      display: inline-block;
      line-height: 16px;
      text-decoration: inherit;
    }
  }
</style>
