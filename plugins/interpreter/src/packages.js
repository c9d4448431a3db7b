// What scripts get from npm. build.js replaces this file by a bundle, because QuickJS cannot load CommonJS.

export { sha256 as hashBytes } from '@noble/hashes/sha2.js';
export { default as URL } from 'core-js-pure/stable/url/index.js';
export { default as URLSearchParams } from 'core-js-pure/stable/url-search-params/index.js';
