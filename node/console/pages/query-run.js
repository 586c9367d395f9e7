// Runs statements one after another, and shows the outcome of each. The first error stops a script.
import {Refusal} from './http.js';
import {html, note, problem} from './kit.js';
import {confirmed, questionBefore, sqlQuestion} from './query-confirm.js';
import {resultView} from './query-result.js';
import {Rows} from './query-rows.js';
import {codeTokens, nameOf, wordOf} from './query-text.js';
import {settingsFor, TransactionGuard} from './query-transactions.js';
import {counted} from './query-values.js';

const shownCharacters = 200;
const schemaChanges = new Set(['create', 'alter', 'drop', 'begin', 'start']);

/**
 * @typedef {object} Host what the runner requires of the page
 * @property {() => QuerySettings} settings
 * @property {(busy: boolean) => void} onBusy
 * @property {(change: Partial<QuerySettings>) => void} onChoose
 * @property {() => void} onSchemaChange
 * @property {(position: number) => void} moveTo
 *
 * @typedef {{summary: () => string, draw: () => HTMLElement, failed?: boolean}} Outcome
 */

/**
 * Returns the offset in a statement that an error names as "line 2:13", or 0.
 * @param {string} statement
 * @param {unknown} error
 */
function errorOffset(statement, error) {
  const [, line = 1, column = 0] = (error instanceof Error && error.message.match(/^(?:statements\[\d+\]: )?line (\d+):(\d+) /)) || [];
  const above = statement.split('\n').slice(0, Number(line) - 1);
  return above.reduce((sum, text) => sum + text.length + 1, Number(column));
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

/** @type {Outcome} */
const declined = {failed: true, summary: () => 'Not run.', draw: () => note('The statement has changed nothing.')};

export class Runner {
  #status = html(
    'p',
    {class: 'quiet', role: 'status'},
    'Ctrl+Enter runs the statement at the cursor, or the selection. Ctrl+Space completes a word.',
  );
  #list = html('ol', {class: 'outcomes', 'aria-label': 'Outcomes', hidden: ''});
  #output = html('div');
  element = html('section', {class: 'results', 'aria-label': 'Result'}, this.#list, this.#status, this.#output);
  /** @type {AbortController | undefined} */
  #running;
  #guard = new TransactionGuard();
  #host;

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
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
    const settings = settingsFor(piece.text, this.#host.settings());
    const question = questionBefore(prefix + piece.text);
    if (!question) return this.#send(piece, prefix, settings, signal);
    if (!(await this.#ask(piece.text, question))) return declined;
    return this.#send(piece, prefix, {...settings, language: 'sql'}, signal); // CQL would refuse it, and ask again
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
   * @returns {Promise<Outcome>}
   */
  async #send(piece, prefix, settings, signal) {
    const tokens = codeTokens(piece.text);
    const change = settings.database ? undefined : settingOf(tokens);
    if (wordOf(tokens[0]) === 'explain') prefix = '';
    const rows = new Rows(prefix + piece.text, settings),
      begun = performance.now();
    try {
      await rows.load(signal);
    } catch (error) {
      if (signal.aborted)
        return {
          failed: true,
          summary: () => 'Cancelled. A write may still have been applied.',
          draw: () => html('div'),
        };
      if (error instanceof Refusal && error.problem.confirm_sql && settings.language !== 'sql') {
        if (!(await this.#ask(rows.cql, sqlQuestion))) return {...declined, draw: () => problem(error)};
        return this.#send(piece, prefix, {...settings, language: 'sql'}, signal);
      }
      const onclick = () => this.#host.moveTo(piece.from + Math.max(0, errorOffset(rows.cql, error) - prefix.length));
      const draw = () => html('div', {}, problem(error), html('button', {onclick}, 'Show in the editor'));
      return {failed: true, summary: () => 'Failed.', draw};
    }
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
