// Writes the files of the package into dist. npm runs this before it packs the folder, or installs from it.

import { mkdirSync, writeFileSync } from 'node:fs';
import { buildClient } from '../build-client.js';

mkdirSync('dist', { recursive: true });
for (const [name, source] of await buildClient()) writeFileSync(`dist/${name}`, source);
