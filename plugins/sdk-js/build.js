// Builds module.wasm from a file in JavaScript or TypeScript, with all files and packages that it imports:
//
//     node levada/build.js module.ts transform-json-module
//
// The second argument is a world of the contract, which is in the folder `wit` beside this file. The build needs the packages esbuild
// and componentize-qjs.

import { writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, join, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

import { componentize } from 'componentize-qjs';
import { build, formatMessages } from 'esbuild';

const SDK = dirname(fileURLToPath(import.meta.url));
// What a file must export for each world, besides `module`.
const EXPORTS = {
  'transform-json-module': 'transformJson',
  'partitioner-module': 'partitioner',
  'assignor-module': 'assignor',
  'aggregator-module': 'aggregator',
  'aggregator-json-module': 'aggregator, aggregator as aggregatorJson',
  'stateful-module': 'stateful',
};
const BASE64 = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';

const [source, world] = process.argv.slice(2);
if (!world) stop('usage: node levada/build.js FILE WORLD');
const { code, map } = await bundle();
const places = placesOf(map);
// One line, which `placesOf` counts. QuickJS keeps only ten calls of a stack, but the author's call may be far above one in a package.
const head = `Error.stackTraceLimit = 64; globalThis.levadaPlace = (${finder})(${JSON.stringify(places)});`.replaceAll(/\s*\n\s*/g, ' ');
try {
  const { component } = await componentize({ witPath: join(SDK, 'wit'), world, jsSource: `${head}\n${code}`, sync: true });
  writeFileSync('module.wasm', component);
  console.log(`built module.wasm (${(component.length / 1e6).toFixed(1)} MB)`);
} catch (error) {
  // The build runs the code outside of functions, which may throw. Its stack then names lines of the bundle.
  const stack = /\n +at .*?([^\s/(]+):(\d+):(\d+)\)?$|\n +at .*/gm;
  const reason = error.message.replace(stack, (_, ...frame) => {
    const place = finder(places)(...frame);
    return place ? `\n    at ${place}` : '';
  });
  stop(reason.replace(/^.*Failed to finish JavaScript module evaluation: /s, 'the module failed while it was loaded: ').trim());
}

// Returns one text with all code, and its source map.
async function bundle() {
  const [globals, sdk, own] = [join(SDK, 'globals.js'), join(SDK, 'levada.js'), resolve(source)].map((path) => JSON.stringify(path));
  // The SDK comes first, because packages may use its console when they load.
  const contents = `import ${globals}; import ${sdk}; export * from ${own}; export { module, ${EXPORTS[world] ?? ''} } from ${own};`;
  const { outputFiles, warnings } = await build({
    stdin: { contents, resolveDir: SDK, sourcefile: 'exports' },
    bundle: true,
    format: 'esm',
    target: 'es2023',
    // Many packages have a form for browsers, which needs nothing from Node.js.
    platform: 'browser',
    define: { 'process.env.NODE_ENV': '"production"' },
    external: ['levada:*'],
    outfile: 'bundle.js',
    sourcemap: 'external',
    write: false,
    logLevel: 'silent',
  }).catch(async (failure) => stop(failure.errors ? await shown(failure.errors.map(explained), 'error') : failure.message));
  process.stderr.write(await shown(warnings, 'warning'));
  const text = (ending) => outputFiles.find(({ path }) => path.endsWith(ending)).text;
  return { code: text('.js'), map: JSON.parse(text('.map')) };
}

// Corrects two messages of esbuild: it advises to build for Node.js, and it shows the exports above, which the author has never seen.
function explained(error) {
  const missing = /^No matching export .* for import "(.*)"$/.exec(error.text)?.[1];
  if (missing && error.location?.file.endsWith('exports')) return { text: `${source} must export "${missing}" for the world ${world}` };
  const name = /^Could not resolve "(.*)"$/.exec(error.text)?.[1];
  if (!name || !isBuiltin(name)) return error;
  const advice = 'Remove the import, or use a package that also works in a browser';
  return { ...error, text: `"${name}" is a part of Node.js, which a module of Levada does not have. ${advice}`, notes: [] };
}

async function shown(messages, kind) {
  return (await formatMessages(messages, { kind, color: Boolean(process.stderr.isTTY) })).join('');
}

// For each line of the bundle that comes from the author's own files: the columns at which their lines begin, as [column, 'file:line'].
function placesOf({ sources, mappings }) {
  const isOwn = sources.map((path) => !path.split('/').includes('node_modules') && !resolve(path).startsWith(SDK + sep));
  const places = {};
  // A source map has differences: of the column in a line, and of the file and its line in the whole map.
  let [file, line] = [0, 0];
  mappings.split(';').forEach((segments, index) => {
    const starts = [];
    let column = 0;
    for (const [columns, files = 0, lines = 0] of segments.split(',').filter(Boolean).map(numbers)) {
      [column, file, line] = [column + columns, file + files, line + lines];
      const place = `${sources[file]}:${line + 1}`;
      if (isOwn[file] && place !== starts.at(-1)?.[1]) starts.push([starts.length ? column : 0, place]);
    }
    if (starts.length) places[index + 2] = starts;
  });
  return places;
}

// Reads a segment of a source map. Each digit has five bits of a number, lowest first, and a bit that says that more follow. The lowest
// bit of a number is its sign.
function numbers(segment) {
  return segment.match(/[g-z0-9+/]*[A-Za-f]/g).map((digits) => {
    const number = [...digits].reduceRight((high, digit) => high * 32 + (BASE64.indexOf(digit) & 31), 0);
    return number % 2 ? -(number - 1) / 2 : number / 2;
  });
}

// Returns a function that finds the author's line for a place in a stack. The text of this function is also put into the module.
function finder(places) {
  return (file, line, column) => file === 'componentize-qjs:user.js' && places[line]?.findLast(([start]) => start < column)?.[1];
}

function stop(reason) {
  console.error(reason);
  process.exit(1);
}
