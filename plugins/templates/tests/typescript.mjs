// Builds a project in TypeScript with packages and a second file, and runs it in the host. `.ci/modules` runs this test, because it needs
// the program `levada` and the registry of npm.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';

const project = mkdtempSync(join(tmpdir(), 'levada-typescript-'));

const FILES = {
  // Neither package has types. One uses globals when it loads, and the other throws far below its caller.
  'node_modules/common/package.json': '{"main":"index.js"}',
  'node_modules/common/index.js': `const bytes = new TextEncoder();
    console.log('loaded');
    module.exports = (text) => bytes.encode(text).length;`,
  'node_modules/deep/package.json': '{"type":"module","exports":"./index.js"}',
  'node_modules/deep/index.js': `export function descend(depth) {
    if (depth === 0) throw new RangeError('too deep'.padEnd(2000, '!'));
    return 1 + descend(depth - 1);
  }`,
  'src/rules.ts': `interface Rule {
      limit?: { most: number };
    }
    export function most(rule: Rule): number {
      return 1 +
        rule.limit!.most;
    }`,
};

const MODULE = `import size from 'common';
  import { descend } from 'deep';
  import { transform } from './levada/levada.js';
  import { most } from './src/rules';
  export const { module, transformJson } = transform<{ word: string }, number>({
    init(config) {
      if (!config.word) throw new Error('no word');
      return config;
    },
    transform({ value }, { word }) {
      if (value === 1) throw new Error('it is one');
      if (value === 2) most({});
      if (value === 3) descend(20);
      return { emit: [{ value: structuredClone([size(word)]) }] };
    },
  });
`;

function run(command, input = '') {
  const { status, stdout, stderr } = spawnSync('sh', ['-c', command], { cwd: project, input, encoding: 'utf8' });
  return { status, stdout, printed: stdout + stderr };
}

function build(text) {
  writeFileSync(join(project, 'module.ts'), text);
  return run('npm run build');
}

function assertFails({ status, printed }, pattern) {
  assert.notEqual(status, 0, printed);
  assert.match(printed, pattern);
}

before(() => {
  const { status, printed } = run('levada module new typed --world transform --lang ts --dir . && npm install');
  assert.equal(status, 0, printed);
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), text);
  }
});

after(() => rmSync(project, { recursive: true }));

test('packages work, and errors name the lines of the author', () => {
  const { status, printed } = build(MODULE);
  assert.equal(status, 0, printed);
  const report = JSON.parse(run(`levada module test module.wasm --config '{"word":"ä€"}' --output json`, '0\n1\n2\n3\n').stdout);
  assert.deepEqual(report.outputs.map(({ record }) => record.value), [[5]]);
  assert.deepEqual(report.failed.map(({ reason }) => reason.replace(/!+/, '')), [
    'it is one (module.ts:11)',
    "TypeError: cannot read property 'most' of undefined (src/rules.ts:6)",
    'RangeError: too deep… (module.ts:13)',
  ]);
  assertFails(run('levada module test module.wasm', '0\n'), /no word \(module\.ts:7\)/);
});

test('the build says what is wrong, and where', () => {
  assertFails(build(MODULE.replace('most({})', 'most(7)')), /module\.ts\(12,\d+\): error TS/);
  assertFails(build(`${MODULE}import 'node:fs';`), /"node:fs" is a part of Node\.js.*\s+module\.ts:17:/);
  assertFails(build(`${MODULE}most({});`), /failed while it was loaded: .*\s+at src\/rules\.ts:6\s+at module\.ts:17/);
  rmSync(join(project, 'module.test.ts'));
  assertFails(build(MODULE.replace('module, transformJson', 'module')), /module\.ts must export "transformJson"/);
});
