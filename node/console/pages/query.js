// The editor: one statement, its answer page by page, and the statements of this tab.
import {html, note, problem, ask} from './kit.js';
import {completion} from './complete.js';
import {result, exact} from './result.js';

const pageRows = 200;
const maxHistory = 50;

/** @returns {string[]} */
const past = () => JSON.parse(sessionStorage.history ?? '[]');

/** @param {string} cql */
function remember(cql) {
  if (!/password/i.test(cql) && cql.length < 10000) sessionStorage.history = JSON.stringify([...new Set([cql, ...past()])].slice(0, maxHistory));
}

// A statement in the address is only shown: a link must not run anything.
/** @param {URLSearchParams} address */
export function query(address) {
  const editor = html('textarea', {rows: 5, spellcheck: false, autocapitalize: 'off', 'aria-label': 'Statement'},
    address.get('cql') ?? past()[0] ?? 'SELECT keyspace_name, table_name FROM system_schema.tables');
  const level = html('select', {'aria-label': 'Consistency'}, ['LOCAL_QUORUM', 'QUORUM', 'ONE', 'ALL'].map(name => html('option', {}, name)));
  /** @type {HTMLSelectElement} */
  const history = html('select', {'aria-label': 'History', onchange: () => editor.value = history.value || editor.value});
  const listHistory = () => history.replaceChildren(new Option('History', ''), ...past().map(cql => new Option(cql.slice(0, 100), cql)));
  const start = html('button', {class: 'first', onclick: () => run({cql: editor.value, consistency: level.value, page_size: pageRows}, 0)}, 'Run');
  const cancel = html('button', {disabled: ''}, 'Cancel');
  const status = html('p', {class: 'quiet', role: 'status'}, 'Ctrl+Enter runs the statement. Ctrl+Space completes a word.');
  const output = html('div');

  /**
   * @param {QueryRequest} body
   * @param {number} before
   */
  async function run(body, before) {
    if (!cancel.disabled) return;
    const running = new AbortController(), begun = performance.now();
    Object.assign(cancel, {disabled: false, onclick: () => running.abort()});
    status.textContent = 'Running…';
    output.replaceChildren();
    try {
      remember(body.cql);
      listHistory();
      /** @type {QueryAnswer} */
      const {columns, rows, warnings, page_state} = await ask('v1/query', {body, signal: running.signal, reviver: exact});
      const what = rows.length ? `Rows ${before + 1} to ${before + rows.length}` : columns.length ? 'No rows' : 'Done';
      status.textContent = `${what}, in ${Math.round(performance.now() - begun)} ms.`;
      output.append(...warnings.map(note), ...result(columns, rows));
      if (page_state) output.append(html('p', {}, html('button', {onclick: () => run({...body, page_state}, before + rows.length)}, 'Next page')));
    } catch (error) {
      status.textContent = running.signal.aborted ? 'Cancelled. A write may have been done all the same.' : '';
      if (!running.signal.aborted) output.append(problem(error));
    }
    cancel.disabled = true;
  }

  editor.addEventListener('keydown', event => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) start.click();
  });
  listHistory();
  return [html('section', {}, editor, completion(editor), html('div', {class: 'beside'}, start, cancel, level, history)), html('section', {}, status, output)];
}
