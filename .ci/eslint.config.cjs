// ESLint's recommended rules. .ci/lint installs the packages and chooses the files.
const js = require('@eslint/js');
const globals = require('globals');

const pages = 'node/console/pages/**';

module.exports = [
  js.configs.recommended,
  {files: [pages], languageOptions: {globals: globals.browser}},
  {ignores: [pages], languageOptions: {globals: globals.node}},
  // It passes functions to the browser.
  {files: ['node/console/browser/**'], languageOptions: {globals: {document: 'readonly'}}},
];
