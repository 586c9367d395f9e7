// Runs statements one after another, and shows the outcome of each. The first error stops a script.
import {Refusal} from './http.js';
import {html, note, problem} from './kit.js';
import {confirmed, questionBefore, sqlQuestion, unkeyedQuestion} from './query-confirm.js';
import {keepForTab, recall} from './query-library.js';
import {resultView} from './query-result.js';
import {Rows} from './query-rows.js';
import {changesRole, changesRows, codeTokens, nameOf, wordOf} from './query-text.js';
import {settingsFor, TransactionGuard} from './query-transactions.js';
import {counted} from './query-values.js';

const shownCharacters = 200;
const schemaChanges = new Set(['create', 'alter', 'drop', 'begin', 'start']);
const readingVerbs = new Set('select with values table explain show list desc describe use set'.split(' '));
const serverErrorCode = 0;
const checkFirst = 'Check the data before you run it again.';

/**
 * @typedef {object} Host what the runner requires of the page
 * @property {() => QuerySettings} settings
 * @property {() => boolean} sqlEnabled
 * @property {(busy: boolean) => void} onBusy
 * @property {(change: Partial<QuerySettings>) => void} onChoose
 * @property {() => void} onSchemaChange
 * @property {(position: number) => void} moveTo
 * @property {() => string} script the editor's text
 *
 * @typedef {{summary: () => string, draw: () => HTMLElement, failed?: boolean}} Outcome
 */

/**
 * Moves an error's "line 2:13" from a statement into the script. A node counts characters, and the editor UTF-16 units.
 * @param {string} message
 * @param {string} statement as it was sent
 * @param {string} before the script up to the statement
 * @param {number} added the length of what the statement has in front, and the script does not
 */
function inScript(message, statement, before, added) {
  const [place, line, column] = message.match(/^(?:statements\[\d+\]: )?line (\d+):(\d+) /) ?? [];
  if (!place) return {message, position: before.length};
  const lines = statement.split('\n').slice(0, Number(line));
  lines.push([...(lines.pop() ?? '')].slice(0, Number(column)).join(''));
  const passed = before + lines.join('\n').slice(added);
  const all = passed.split('\n');
  return {message: `line ${all.length}:${[...all[all.length - 1]].length} ${message.slice(place.length)}`, position: passed.length};
}

/**
 * Reports whether an error leaves open if a statement has run. A conflict with this code is about an earlier attempt.
 * @param {unknown} error
 */
const leavesOpen = error =>
  !(error instanceof Refusal) || error.problem.status >= 500 || (error.problem.status === 409 && error.problem.code === serverErrorCode);

/**
 * Returns the number that a SQL write outside a database reports as its only value.
 * @param {Rows} rows
 */
function changedCount({cql, columns, loaded}) {
  const words = codeTokens(cql).map(wordOf);
  const isCount = columns.length === 1 && columns[0].name === 'rows' && changesRows(cql) && !words.includes('rows');
  return isCount && typeof loaded[0]?.[0] === 'number' ? loaded[0][0] : undefined;
}

/**
 * Returns what USE or SET language changes, if the node accepts the statement.
 * @param {Token[]} tokens
 * @returns {Partial<QuerySettings> | undefined}
 */
function settingOf(tokens) {
  if (wordOf(tokens[0]) === 'use') return {keyspace: nameOf(tokens[1])};
  if (wordOf(tokens[0]) !== 'set' || wordOf(tokens[1]) !== 'language') return undefined;
  return {language: /sql/i.test(tokens[tokens.length - 1].text) ? 'sql' : 'auto'};
}

/** Some browsers fail a page's requests while they leave it. The next page must still learn of an unanswered write. */
let unloading = false;
addEventListener('beforeunload', () => void (unloading = true));

/** @type {Outcome} */
const declined = {failed: true, summary: () => 'Not run.', draw: () => note('The statement has changed nothing.')};

export class Runner {
  #status = html(
    'p',
    {class: 'quiet', role: 'status'},
    'Ctrl+Enter runs the statement at the cursor, or the selection. Ctrl+Space lists completions, and Tab accepts one.',
  );
  #list = html('ol', {class: 'outcomes', 'aria-label': 'Outcomes', hidden: ''});
  #output = html('div');
  element = html('section', {class: 'results', 'aria-label': 'Result'}, this.#list, this.#status, this.#output);
  /** @type {AbortController | undefined} */
  #running;
  /** The editor's text when the run began. */
  #script = '';
  #guard = new TransactionGuard();
  #host;

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
    if (!recall('sessionStorage', 'writing', false)) return;
    this.#output.append(problem(`The page was reloaded during a write, which may have been applied. ${checkFirst}`));
    keepForTab('writing', false);
  }

  cancel() {
    this.#running?.abort();
  }

  /** @type {import('./query-result.js').Exclusive} */
  #exclusive = async work => {
    if (this.#running) return;
    this.#running = new AbortController();
    this.#host.onBusy(true);
    try {
      await work(this.#running.signal);
    } finally {
      this.#running = undefined;
      this.#host.onBusy(false);
    }
  };

  /**
   * @param {Piece[]} pieces
   * @param {string} [prefix] goes before each statement, such as "EXPLAIN "
   */
  run(pieces, prefix = '') {
    return this.#exclusive(async signal => {
      this.#script = this.#host.script();
      this.#output.replaceChildren();
      this.#list.replaceChildren();
      this.#list.hidden = pieces.length < 2;
      this.#status.textContent = 'There is no statement to run.';
      for (const [i, piece] of pieces.entries()) {
        this.#status.textContent = pieces.length > 1 ? `Running statement ${i + 1} of ${pieces.length}…` : 'Running…';
        const outcome = await this.#execute(piece, prefix, signal);
        const show = this.#record(piece, outcome);
        const left = pieces.length - i - 1;
        if (left && !outcome.failed) continue;
        show();
        if (left) this.#status.append(` ${counted(left, 'later statement')} did not run.`);
        this.#list.scrollTop = this.#list.scrollHeight;
        break;
      }
      if (pieces.some(({text}) => schemaChanges.has(wordOf(codeTokens(text)[0])))) this.#host.onSchemaChange();
    });
  }

  /**
   * @param {Piece} piece
   * @param {string} prefix
   * @param {AbortSignal} signal
   * @returns {Promise<Outcome>}
   */
  async #execute(piece, prefix, signal) {
    const held = this.#guard.check(piece, prefix);
    if (held) {
      const {failed, message} = held;
      return {failed, summary: () => (failed ? 'Not run.' : 'Done.'), draw: () => (failed ? problem(message) : note(message))};
    }
    const settings = {...settingsFor(piece.text, this.#host.settings())};
    if (wordOf(codeTokens(piece.text)[0]) === 'explain') prefix = '';
    const question = questionBefore(prefix + piece.text);
    if (!question) return this.#send(piece, prefix, settings, signal);
    if (!(await this.#ask(piece.text, question))) return declined;
    if (this.#host.sqlEnabled()) settings.language = 'sql'; // CQL would refuse it, and ask again
    return this.#send(piece, prefix, settings, signal);
  }

  /**
   * @param {string} statement
   * @param {typeof sqlQuestion} question
   */
  async #ask(statement, question) {
    const status = this.#status.textContent;
    this.#status.textContent = 'Waiting for your answer…';
    const agreed = await confirmed(this.element, statement, question);
    this.#status.textContent = status;
    return agreed;
  }

  /**
   * @param {Piece} piece
   * @param {string} prefix
   * @param {QuerySettings} settings
   * @param {AbortSignal} signal
   * @param {boolean} [keyed] a node refuses an idempotency key beside a role's password
   * @returns {Promise<Outcome>}
   */
  async #send(piece, prefix, settings, signal, keyed = changesRows(prefix + piece.text) && !changesRole(piece.text)) {
    const tokens = codeTokens(piece.text);
    const change = settings.database ? undefined : settingOf(tokens);
    const rows = new Rows(prefix + piece.text, settings, keyed),
      begun = performance.now();
    const writes = changesRows(rows.cql) || !readingVerbs.has(wordOf(codeTokens(rows.cql).find(wordOf)));
    try {
      unloading = false; // a download also begins to leave the page
      keepForTab('writing', writes);
      await rows.load(signal).finally(() => unloading || keepForTab('writing', false));
    } catch (error) {
      if (signal.aborted) {
        const summary = writes ? `Cancelled. The write may have been applied. ${checkFirst}` : 'Cancelled.';
        return {failed: true, summary: () => summary, draw: () => html('div')};
      }
      if (error instanceof Refusal && error.problem.confirm_sql && settings.language !== 'sql') {
        if (!(await this.#ask(rows.cql, sqlQuestion))) return {...declined, draw: () => problem(error)};
        return this.#send(piece, prefix, {...settings, language: 'sql'}, signal, keyed);
      }
      if (error instanceof Refusal && error.message.startsWith('cannot record the Idempotency-Key')) {
        if (!(await this.#ask(rows.cql, unkeyedQuestion))) return {...declined, draw: () => problem(error)};
        return this.#send(piece, prefix, settings, signal, false);
      }
      const text = error instanceof Error ? error.message : String(error);
      const {message, position} = inScript(text, rows.cql, this.#script.slice(0, piece.from), prefix.length);
      const onclick = () => this.#host.moveTo(position);
      const draw = () => html('div', {}, problem(message), html('button', {onclick}, 'Show in the editor'));
      const open = writes && (leavesOpen(error) || rows.engine); // with an engine, the first page has arrived
      return {failed: true, summary: () => (open ? `The write may have been applied. ${checkFirst}` : 'Failed.'), draw};
    }
    const changed = changedCount(rows);
    if (changed !== undefined) Object.assign(rows, {columns: [], tags: `${counted(changed, 'row')} changed`});
    const time = `${Math.round(performance.now() - begun).toLocaleString('en')} ms`,
      firstRows = rows.loaded.length;
    if (change) {
      this.#host.onChoose(change);
      rows.warnings.clear(); // that the statement ends with its request: the page sends the setting from now on
    }
    function summary() {
      const warnings = rows.warnings.size ? ` ${counted(rows.warnings.size, 'warning')}.` : '';
      const tags = rows.tags && ` ${rows.tags}.`;
      if (!rows.columns.length) return `Done in ${time}.${tags}${warnings}`;
      const count = `${rows.complete ? '' : 'First '}${counted(rows.loaded.length, 'row')}`;
      const engine = `Answered by the ${rows.engine.toUpperCase()} engine.`;
      return `${count}${rows.loaded.length === firstRows ? ` in ${time}` : ''}. ${engine}${tags}${warnings}`;
    }
    return {summary, draw: () => resultView(rows, this.#exclusive, () => (this.#status.textContent = summary()))};
  }

  /**
   * Adds an outcome to the list, and returns the function that shows it.
   * @param {Piece} piece
   * @param {Outcome} outcome
   */
  #record(piece, outcome) {
    const show = () => {
      this.#list.querySelector('[aria-current]')?.removeAttribute('aria-current');
      button.ariaCurrent = 'true';
      this.#status.textContent = outcome.summary();
      this.#output.replaceChildren(outcome.draw());
    };
    const button = html(
      'button',
      {onclick: show},
      html('code', {}, piece.text.slice(0, shownCharacters)),
      html('span', {class: outcome.failed ? 'fault' : 'quiet'}, outcome.summary()),
    );
    this.#list.append(html('li', {}, button));
    return show;
  }
}
