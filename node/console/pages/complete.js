// Words to go on with: the schema's names, then keywords.
import {html, ask, quoted} from './kit.js';

const keywords = ['SELECT', 'FROM', 'WHERE', 'GROUP BY', 'ORDER BY', 'LIMIT', 'ALLOW FILTERING', 'INSERT INTO', 'VALUES', 'UPDATE', 'DELETE', 'USING TTL',
  'CREATE', 'ALTER', 'DESCRIBE', 'KEYSPACE', 'TABLE', 'INDEX', 'PRIMARY KEY', 'WITH'];
const maxOffers = 6;

/** @param {string} name */
const written = name => /^[a-z][a-z0-9_]*$/.test(name) ? name : quoted(name);

/** @param {HTMLTextAreaElement} editor */
export function completion(editor) {
  const offers = html('div', {class: 'beside offers'});
  /** @type {(SchemaTable & {full: string})[]} */
  let tables = [];

  function offer() {
    const end = editor.selectionStart;
    const typed = editor.value.slice(Math.max(0, end - 300), end).match(/[\w."]*$/)?.[0].toLowerCase() ?? '';
    const columns = tables.filter(t => editor.value.includes(t.name)).flatMap(t => t.columns.map(c => written(c.name)));
    const words = [...new Set([...columns, ...tables.map(t => t.full), ...keywords])].filter(word => typed && word.length > typed.length && word.toLowerCase().startsWith(typed));
    offers.replaceChildren(...words.slice(0, maxOffers).map(word => html('button', {onclick() {
      editor.setRangeText(word, end - typed.length, end, 'end');
      editor.focus();
      offer();
    }}, word)));
  }

  editor.addEventListener('focus', async () => {
    /** @type {SchemaAnswer} */
    const {keyspaces} = await ask('v1/schema').catch(() => ({keyspaces: []}));
    tables = keyspaces.flatMap(ks => ks.tables.map(t => ({...t, full: `${written(ks.name)}.${written(t.name)}`})));
    if (document.activeElement === editor) offer();
  });
  editor.addEventListener('input', offer);
  editor.addEventListener('keydown', event => {
    if (event.key === ' ' && event.ctrlKey) offers.querySelector('button')?.click();
  });
  return offers;
}
