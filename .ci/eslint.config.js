// The rules for JavaScript outside web/. .ci/lint uses them.
const js = require('@eslint/js');
const globals = require('globals');

module.exports = [js.configs.recommended, { languageOptions: { globals: globals.node } }];
