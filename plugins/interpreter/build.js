// Builds dist/interpreter.wasm. The build script of broker/program/dashboard runs this file in a copy of its folder.

import { createHash } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

import { withStackLimit } from './stack.js';

const PLUGINS = resolve(process.env.PACKAGE_SOURCES ?? '.', '..');
// This folder stays between builds, until the lock file changes.
const CACHE = resolve('node_modules/.cache/interpreter');
const STAGE = join(CACHE, 'sources');

rmSync(STAGE, { recursive: true, force: true });
const hash = createHash('sha256');
const sdk = ['globals.js', 'levada.js', 'levada-parts.js', 'levada-values.js'].map((name) => `sdk-js/${name}`);
const tools = ['build.js', 'package-lock.json', 'stack.js'].map((name) => `interpreter/${name}`);
for (const path of [...tools, ...sdk, ...pathsIn('interpreter/src')]) stage(path, path);
stage('interpreter/interpreter.wit', 'wit/interpreter.wit');
for (const path of pathsIn('wit').flatMap(pathsIn)) {
  if (path.endsWith('.wit')) stage(path, path.replace('wit/', 'wit/deps/'));
}

// The same sources keep their component, so a change of the dashboard gives no script a new interpreter.
const built = join(CACHE, `${hash.digest('hex')}.wasm`);
if (!existsSync(built)) {
  const { componentize } = await import('componentize-qjs');
  const { build } = await import('esbuild');
  const outfile = join(STAGE, 'interpreter/src/packages.js');
  await build({ entryPoints: [outfile], outfile, allowOverwrite: true, bundle: true, minify: true, format: 'esm', logLevel: 'error' });
  const jsPath = join(STAGE, 'interpreter/src/exports.js');
  const jsSource = readFileSync(jsPath, 'utf8');
  const { component } = await componentize({ witPath: join(STAGE, 'wit'), jsPath, jsSource, moduleRoot: STAGE, sync: true });
  writeFileSync(`${built}.new`, withStackLimit(component));
  renameSync(`${built}.new`, built);
}
cpSync(built, 'dist/interpreter.wasm');

/** @param {string} folder in `plugins` */
function pathsIn(folder) {
  return readdirSync(join(PLUGINS, folder)).map((name) => `${folder}/${name}`);
}

/**
 * Adds a file to the sources.
 * @param {string} from its path in `plugins`
 * @param {string} to its path for the build
 */
function stage(from, to) {
  cpSync(join(PLUGINS, from), join(STAGE, to));
  hash.update(to).update(readFileSync(join(STAGE, to)));
}
