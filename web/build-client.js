// Builds the files for users' pages. The broker serves them below /client, and the package in client/ has the same files.

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'vite';

const SOURCES = fileURLToPath(new URL('src/client/', import.meta.url));

/** @returns {Promise<Map<string, string>>} the text of each file, by its name */
export async function buildClient() {
  const files = new Map();
  for (const name of ['levada', 'chart']) {
    files.set(`${name}.js`, await bundle(name));
    files.set(`${name}.d.ts`, readFileSync(`${SOURCES}types/${name}.d.ts`, 'utf8'));
  }
  return files;
}

/**
 * One module with its styles. People read it, so it is not minified. `chart.js` imports only `levada.js`.
 * @param {string} name
 * @returns {Promise<string>}
 */
async function bundle(name) {
  const [{ output }] = await build({
    configFile: false,
    logLevel: 'warn',
    build: {
      target: 'es2022',
      lib: { entry: `${SOURCES}${name}.ts`, formats: ['es'] },
      rolldownOptions: { external: ['./levada.js'], makeAbsoluteExternalsRelative: false },
      minify: false,
      write: false,
    },
  });
  return output[0].code;
}
