// The rows of one run of a statement, fetched page by page. Nothing here runs the statement a second time.
import {askForText, hasStatus} from './http.js';
import {Exact, jsonOf, parseExact, sorted} from './query-values.js';
import {asTime, timeTypesOf} from './times.js';

const pageRows = 5000;
/** The page keeps at most this many rows of a result. Browsers cannot scroll a much taller table. */
export const maxRows = 500_000;

/** A browser sends a request again if a connection that it has used before breaks. The node applies a key only once. */
export const idempotencyKey = () => ({'Idempotency-Key': `console-${crypto.getRandomValues(new BigUint64Array(2)).join('-')}`});

export class Rows {
  /** @type {Column[]} */
  columns = [];
  /** @type {Values[]} in the server's order */
  loaded = [];
  /** @type {Set<string>} */
  warnings = new Set();
  engine = '';
  /** The command tags, such as UPDATE 2, inside a database. */
  tags = '';
  /** Whether `loaded` has all rows. */
  complete = false;
  /** @type {{index: number, direction: number} | undefined} */
  order;
  /** @type {string | undefined} */
  #pageState;
  /** @type {Blob[]} the pages beyond maxRows, which an export has fetched. A browser keeps large blobs on disk. */
  #overflow = [];
  #keyed;

  /**
   * @param {string} cql
   * @param {QuerySettings} settings
   * @param {boolean} keyed whether the first request gets an idempotency key
   */
  constructor(cql, settings, keyed) {
    this.cql = cql;
    this.settings = settings;
    this.#keyed = keyed;
  }

  /**
   * Fetches the next page, and keeps its rows. The first call runs the statement.
   * @param {AbortSignal} signal
   */
  async #fetchPage(signal) {
    const first = !this.#pageState;
    /** @param {object} paging */
    const post = paging => askForText('v1/query', {
      body: {cql: this.cql, ...this.settings, ...paging}, signal, headers: first && this.#keyed ? idempotencyKey() : {},
    });
    const text = await post({page_size: pageRows, page_state: this.#pageState}).catch(error => {
      // CQL refuses to page ORDER BY with IN on the partition key. The message is Cassandra's.
      if (first && hasStatus(error, 400) && error.message.startsWith('Cannot page queries')) return post({unpaged: true});
      throw error;
    });
    /** @type {PageAnswer} */
    const response = parseExact(text, member => (member === 'results' ? 5 : 3));
    const results = [response, ...(response.results ?? [])]; // a transaction shows the rows of its last query
    const answer = results.findLast(result => result.columns.length) ?? response;
    this.tags = results.flatMap(result => result.tag ?? []).join(', ');
    const times = answer.engine === 'cql' ? timeTypesOf(this.cql, this.settings.keyspace, answer.columns) : [];
    if (answer.columns.length) {
      this.columns = answer.columns.map((column, i) =>
        times[i] ? {...column, type: column.type.replace('bigint', 'timestamp'), sql_type: times[i]} : column,
      );
    }
    for (const warning of results.flatMap(result => result.warnings)) this.warnings.add(warning);
    this.engine = answer.engine;
    this.#pageState = answer.page_state ?? undefined;
    /** @type {(value: unknown, i: number) => unknown} */
    const shown = (value, i) => {
      const isJSON = this.columns[i].type === 'json' || this.columns[i].sql_type === 'json';
      if (isJSON && typeof value === 'string') return new Exact(jsonOf(value)); // the document "1" is not the document 1
      return times[i] ? asTime(value, times[i]) : value;
    };
    const page = answer.rows.map(row => this.columns.map(({name}, i) => shown(row[name], i)));
    if (this.loaded.length < maxRows) for (const row of page) this.loaded.push(row);
    else if (page.length) this.#overflow.push(new Blob([jsonOf(page)]));
    this.complete = !this.#pageState && !this.#overflow.length;
  }

  /**
   * Fetches pages until a number of rows is loaded, or all are. A page can be short or empty.
   * @param {AbortSignal} signal
   * @param {number} [count]
   * @param {() => void} [onPage]
   */
  async load(signal, count = pageRows, onPage) {
    while (!this.complete && this.loaded.length < count) {
      await this.#fetchPage(signal);
      onPage?.();
    }
  }

  /**
   * Yields all rows, in parts. They are in the order that the user chose only if the page can keep them all.
   * @param {AbortSignal} signal
   * @param {() => void} onPage
   * @returns {AsyncGenerator<Values[]>}
   */
  async *all(signal, onPage) {
    await this.load(signal, maxRows, onPage);
    yield this.complete ? this.ordered() : this.loaded;
    for (let i = 0; i < this.#overflow.length || this.#pageState; ) {
      if (i === this.#overflow.length) await this.#fetchPage(signal);
      else yield parseExact(await this.#overflow[i++].text(), () => 0);
    }
  }

  /** Returns the loaded rows in the order that the user chose. */
  ordered() {
    if (!this.order) return this.loaded;
    return sorted(this.loaded, this.columns[this.order.index], this.order.index, this.order.direction);
  }
}
