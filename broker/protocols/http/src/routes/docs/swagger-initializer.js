// Starts Swagger UI with closed sections, in the order of the document's tags.

/** Drawing all schemas takes seconds, so only those that match the filter are listed. */
const SCHEMAS_MAX = 20;

/** Whether the text contains each word of the filter. */
function matches(text, filter) {
  const words = filter.toLowerCase().split(/\s+/);
  return words.every((word) => text.toLowerCase().includes(word));
}

/** The selector returns `true` until the user types. */
function filterOf({ layoutSelectors }) {
  const filter = layoutSelectors.currentFilter();
  return typeof filter === 'string' ? filter.trim() : '';
}

/** Swagger UI's own filter compares only the names of tags. */
function filterSections(sections, filter) {
  return sections
    .map((section, tag) =>
      section.update('operations', (operations) =>
        operations.filter((operation) => {
          const summary = operation.getIn(['operation', 'summary']);
          return matches([tag, operation.get('method'), operation.get('path'), summary].join(' '), filter);
        }),
      ),
    )
    .filter((section, tag) => {
      if (sections.getIn([tag, 'operations']).size > 0) return section.get('operations').size > 0;
      // The section of the error codes has only a description.
      return matches(`${tag} ${section.getIn(['tagDetails', 'description'])}`, filter);
    });
}

function FilterField(system) {
  const label = 'Filter by path, summary, error code or schema';
  return system.React.createElement('input', {
    className: 'filter-field',
    type: 'search',
    placeholder: label,
    'aria-label': label,
    onChange: (event) => system.layoutActions.updateFilter(event.target.value),
  });
}

function levadaPlugin(system) {
  return {
    fn: { opsFilter: filterSections },
    components: { FilterContainer: () => FilterField(system) },
    statePlugins: {
      spec: {
        wrapActions: {
          // The original reads the document with a YAML parser, which is much slower.
          parseToJson: () => (text) => system.specActions.updateJsonSpec(JSON.parse(text)),
        },
        wrapSelectors: {
          selectSchemas: (select) => () => {
            const filter = filterOf(system);
            if (!filter) return {};
            const found = Object.entries(select()).filter(([name]) => matches(name, filter));
            found.sort(([a], [b]) => a.length - b.length);
            return Object.fromEntries(found.slice(0, SCHEMAS_MAX));
          },
        },
      },
      layout: {
        wrapSelectors: {
          // The sections that the filter finds are open.
          isShown: (isShown) => (_state, path, byDefault) => {
            const [kind, name] = path;
            const isSection =
              kind === 'operations-tag' || (kind === 'components' && name === 'schemas' && path.length === 2);
            return isShown(path, byDefault || (isSection && filterOf(system) !== ''));
          },
        },
      },
    },
  };
}

window.ui = SwaggerUIBundle({
  url: '/openapi.json',
  dom_id: '#swagger-ui',
  deepLinking: true,
  docExpansion: 'none',
  filter: true,
  plugins: [levadaPlugin],
});
