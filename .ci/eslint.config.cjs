// ESLint's recommended rules. .ci/lint installs the packages and chooses the files.
const js = require('@eslint/js');
const globals = require('globals');
const typescript = require('typescript-eslint');

const pages = 'node/console/pages/**';

module.exports = [
  js.configs.recommended,
  {files: [pages], languageOptions: {globals: globals.browser}},
  {ignores: [pages], languageOptions: {globals: globals.node}},
  ...typescript.configs.recommended.map((config) => ({...config, files: ['docs/**/*.ts']})),
  // A cast would hide a mistake in the OpenAPI document.
  {files: ['docs/**/*.ts'], rules: {'@typescript-eslint/consistent-type-assertions': ['error', {assertionStyle: 'never'}]}},
  // It passes functions to the browser.
  {files: ['node/console/browser/**'], languageOptions: {globals: {document: 'readonly'}}},
];
