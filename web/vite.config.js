// The build, and a development server that passes API requests to the broker at LEVADA_URL.

import { readdirSync, readFileSync } from 'node:fs';
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vite';
import { buildClient } from './build-client.js';

const broker = { target: process.env.LEVADA_URL ?? 'http://127.0.0.1:8080', ws: true };

/** Adds the files that people read and import. They have fixed names and are not minified. */
const publicFiles = {
  name: 'public-files',
  async generateBundle() {
    for (const [name, source] of await buildClient()) {
      this.emitFile({ type: 'asset', fileName: `client/${name}`, source });
    }
    // The folders have examples with a server of their own.
    for (const file of readdirSync('examples', { withFileTypes: true }).filter((it) => it.isFile())) {
      const fileName = `examples/${file.name}`;
      this.emitFile({ type: 'asset', fileName, source: readFileSync(fileName) });
    }
  },
};

export default defineConfig({
  plugins: [svelte(), publicFiles],
  build: {
    target: 'es2022',
    // All styles together are small. One file saves a dozen requests.
    cssCodeSplit: false,
    // Without this group, the first load needs a separate request for each small module that pages share.
    rolldownOptions: {
      output: {
        codeSplitting: {
          groups: [{ name: 'shared', test: (id) => !id.includes('node_modules'), minShareCount: 3 }],
        },
      },
    },
    assetsInlineLimit: 0,
    reportCompressedSize: false,
    modulePreload: { polyfill: false },
  },
  server: {
    host: '127.0.0.1',
    proxy: {
      '^/(v1/|iceberg/|subjects|schemas|config|openapi.json|docs|manual/|metrics|healthz|readyz)': broker,
    },
  },
});
