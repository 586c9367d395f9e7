// The changes of a table, as they happen.
import {accepted, Refusal, send} from './http.js';
import {html, link, note, number, outdated, problem, section, table} from './kit.js';
import {objectName} from './names.js';
import {jsonOf, parseExact} from './query-values.js';
import {asTime, timeTypeOf} from './times.js';

const shownChanges = 200;
const shownCharacters = 500;
const retryMilliseconds = 2000;
/** @type {Record<string, string>} */
const operations = {c: 'INSERT', u: 'UPDATE', d: 'DELETE', t: 'TRUNCATE'};

/** @param {[string, unknown][]} pairs */
const assignments = pairs => pairs.map(([name, value]) => `${name} = ${jsonOf(value)}`);

// written describes what a change wrote or deleted, beside its key.
/** @param {ChangeLine} change */
function written({op, scope, key, after, elements, range, ttl}) {
  const parts = assignments(Object.entries(after ?? {}).filter(([name]) => !Object.hasOwn(key ?? {}, name)));
  for (const [name, {cleared, put, removed}] of Object.entries(elements ?? {})) {
    if (put.length && !cleared) parts.push(`${name} + ${jsonOf(put)}`);
    if (removed.length) parts.push(`${name} − ${jsonOf(removed)}`);
  }
  /** @type {(word: string, bound: Row) => number} */
  const limit = (word, bound) => parts.push(`${word} ${assignments(Object.entries(bound)).join(', ')}`);
  if (range?.start) limit(range.start_inclusive ? 'from' : 'after', range.start);
  if (range?.end) limit(range.end_inclusive ? 'through' : 'before', range.end);
  if (op === 'd' && !range) parts.push(`the whole ${scope}`);
  if (ttl) parts.push(`TTL ${ttl}`);
  return parts;
}

/** @param {ChangeLine} change */
function rowOf(change) {
  /** @param {string[]} parts */
  function code(parts) {
    const text = parts.join(', ');
    return html('code', {}, text.length > shownCharacters ? `${text.slice(0, shownCharacters)}…` : text);
  }
  const time = new Date(change.ts_ms ?? 0).toISOString().slice(11, 23);
  const key = assignments(Object.entries(change.key ?? {}));
  const cells = [time, operations[change.op ?? ''] ?? change.op, code(key), code(written(change))];
  return html('tr', {}, cells.map(cell => html('td', {}, cell)));
}

/**
 * Turns the stored timestamps of a database's table into times.
 * @param {string} name the table's stored name
 * @param {ChangeLine} change
 */
function showTimes(name, {key, after, range}) {
  for (const row of [key, after, range?.start, range?.end].map(row => row ?? {})) {
    for (const column of Object.keys(row)) {
      const type = timeTypeOf(name, column);
      if (type) row[column] = asTime(row[column], type);
    }
  }
}

/**
 * Yields the whole lines of a stream, as many at a time as have arrived.
 * @param {string} path
 * @param {AbortSignal} signal
 */
async function* linesOf(path, signal) {
  const answer = await send(path, {signal}).then(accepted);
  if (!answer.body) return;
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const {value, done} = await reader.read();
    if (done) return;
    const lines = value.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    yield lines;
  }
}

class Follower {
  #name;
  #position = 'now';
  #count = 0;
  /** @type {ChangeLine[]} the changes that are not drawn yet */
  #fresh = [];
  /** @type {AbortController | undefined} */
  #running;
  #button = html('button', {onclick: () => (this.#running ? this.stop() : this.start())});
  #status = html('span', {class: 'quiet'});
  #notice = html('div');
  #list = table('Changes', ['Time (UTC)', 'Operation', 'Key', 'Change'], []);
  element = section('Changes', html('div', {class: 'beside'}, this.#button, this.#status), this.#notice, this.#list);

  /** @param {string} name */
  constructor(name) {
    this.#name = name;
  }

  stop() {
    this.#running?.abort();
    this.#running = undefined;
    this.#draw();
  }

  // start follows the log from the last position, until the user pauses or the node refuses.
  async start() {
    const {signal} = this.#running = new AbortController();
    this.#draw();
    while (!signal.aborted) {
      try {
        await this.#read(signal);
      } catch (error) {
        if (signal.aborted) return;
        const message = error instanceof TypeError ? 'The connection broke off. Trying again.' : error;
        const permanent = error instanceof Refusal && error.problem.status < 500;
        this.#notice.replaceChildren(permanent ? problem(message) : outdated(message));
        if (permanent) {
          this.#position = 'now';
          this.stop();
        }
      }
      await new Promise(later => setTimeout(later, retryMilliseconds));
    }
  }

  /** @param {AbortSignal} signal */
  async #read(signal) {
    const path = `v1/changes/${encodeURIComponent(this.#name)}?${new URLSearchParams({from: this.#position, progress: 'true'})}`;
    for await (const lines of linesOf(path, signal)) {
      if (signal.aborted) return;
      this.#notice.replaceChildren();
      for (const text of lines) {
        /** @type {ChangeLine} */
        const line = parseExact(text, member => member === 'range' || member === 'elements' ? 3 : 2);
        if (line.error) throw new Refusal(line.error);
        this.#position = line.position ?? this.#position;
        if (!line.op) continue;
        showTimes(this.#name, line);
        this.#count++;
        if (this.#fresh.push(line) === 1) requestAnimationFrame(() => this.#draw());
        if (this.#fresh.length > shownChanges) this.#fresh.shift();
      }
      this.#draw(false);
    }
  }

  #draw(rows = true) {
    const body = this.#list.querySelector('tbody');
    if (rows) body?.prepend(...this.#fresh.splice(0).reverse().map(rowOf));
    while (body && body.rows.length > shownChanges) body.lastChild?.remove();
    this.#list.hidden = !body?.rows.length;
    const state = !this.#running ? 'Paused' : this.#position === 'now' ? 'Connecting' : 'Following';
    const shown = this.#count > shownChanges ? `; the newest ${shownChanges} are shown` : '';
    this.#status.textContent = `${state}. Changes since this page was opened: ${number(this.#count)}${shown}.`;
    const label = this.#running ? 'Pause' : 'Resume';
    if (this.#button.textContent !== label) this.#button.textContent = label;
  }
}

/**
 * @param {URLSearchParams} _
 * @param {string} name the table's stored name
 */
export function changes(_, name) {
  const follower = new Follower(name);
  addEventListener('hashchange', () => follower.stop(), {once: true});
  follower.start();
  return [
    follower.element,
    note('A change has the columns that were written, not the whole row. After a pause, the page continues where it stopped.'),
    html('p', {}, link('table', {name: objectName(name)}, 'Back to the table')),
  ];
}
