// Run from web/, by `npm run lint`.

import js from '@eslint/js';
import svelte from 'eslint-plugin-svelte';
import { defineConfig } from 'eslint/config';
import ts from 'typescript-eslint';

export default defineConfig(
  { ignores: ['**/dist', 'generated'] },
  js.configs.recommended,
  ts.configs.strict,
  svelte.configs.recommended,
  { files: ['**/*.svelte', '**/*.svelte.ts'], languageOptions: { parserOptions: { parser: ts.parser } } },
  {
    rules: {
      // TypeScript knows the globals of browsers and of Node, and checks this.
      'no-undef': 'off',
      // State is replaced as a whole (`$state.raw`), so it needs no reactive Map, Date or URL.
      'svelte/prefer-svelte-reactivity': 'off',
      // The content security policy forbids the `style` attribute; `style:` directives work.
      'no-restricted-syntax': ['error', 'SvelteAttribute[key.name="style"]'],
      eqeqeq: ['error', 'smart'],
    },
  },
);
