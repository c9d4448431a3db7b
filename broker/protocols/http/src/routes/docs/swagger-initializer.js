// Starts Swagger UI with closed sections, in the order of the document's tags.
/* global window, SwaggerUIBundle */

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
    .map((section, tag) => {
      if (section.get('operations').isEmpty()) return filterErrorCodes(section, tag, filter);
      const found = section.get('operations').filter((operation) => {
        const summary = operation.getIn(['operation', 'summary']);
        return matches([tag, operation.get('method'), operation.get('path'), summary].join(' '), filter);
      });
      return found.isEmpty() ? undefined : section.set('operations', found);
    })
    .filter(Boolean);
}

/** The section of the error codes has no operations. Its description is a table with a row for each code. */
function filterErrorCodes(section, tag, filter) {
  const lines = section.getIn(['tagDetails', 'description'], '').split('\n');
  const kept = lines.filter((line) => !isErrorRow(line) || matches(`${tag} ${line.split('|')[1]}`, filter));
  return kept.some(isErrorRow) ? section.setIn(['tagDetails', 'description'], kept.join('\n')) : undefined;
}

function isErrorRow(line) {
  return line.startsWith('| `');
}

/** A copy of the document with only one path or component, and the components that it refers to. */
function excerpt({ paths, components, ...rest }, [section, key, name]) {
  const copy = { ...rest, paths: {}, components: { securitySchemes: components.securitySchemes } };
  if (section === 'paths') copyReferenced((copy.paths[key] = paths[key]));
  else if (name) copyComponent(key, name);
  return copy;

  function copyComponent(kind, name) {
    copy.components[kind] ??= {};
    if (!copy.components[kind][name]) copyReferenced((copy.components[kind][name] = components[kind][name]));
  }

  function copyReferenced(value) {
    for (const [, kind, name] of JSON.stringify(value).matchAll(/"#\/components\/(\w+)\/([\w.-]+)/g)) {
      copyComponent(kind, name);
    }
  }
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
  const { resolveSubtree } = system.fn;
  let openApi;
  return {
    fn: {
      opsFilter: filterSections,
      // The original converts all of the document that it gets. That takes seconds, at the start and for each operation.
      resolveSubtree: (_, path, options) => resolveSubtree(excerpt(openApi, path), path, options),
    },
    wrapComponents: {
      operations: (Operations) => (props) =>
        system.specSelectors.taggedOperations().isEmpty()
          ? system.React.createElement('p', {}, 'No operation matches the filter.')
          : system.React.createElement(Operations, props),
    },
    components: { FilterContainer: () => FilterField(system) },
    statePlugins: {
      spec: {
        wrapActions: {
          // The original reads the document with a YAML parser, which is much slower.
          parseToJson: () => (text) => {
            openApi = JSON.parse(text);
            system.specActions.updateJsonSpec(openApi);
          },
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
