// The rows of one statement, fetched page by page.
import {ask, hasStatus} from './http.js';
import {exact, sorted} from './query-values.js';
import {asTime, timeTypesOf} from './times.js';

const pageRows = 5000;
/** The page keeps at most this many rows of a result. Browsers cannot scroll a much taller table. */
export const maxRows = 500_000;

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
  complete = false;
  /** @type {{index: number, direction: number} | undefined} */
  order;
  /** @type {string | undefined} */
  #pageState;

  /**
   * @param {string} cql
   * @param {QuerySettings} settings
   */
  constructor(cql, settings) {
    this.cql = cql;
    this.settings = settings;
  }

  /**
   * Fetches the next page without keeping its rows. The first call runs the statement.
   * @param {AbortSignal} signal
   * @returns {Promise<Values[]>}
   */
  async nextPage(signal) {
    /** @type {(paging: object) => Promise<PageAnswer>} */
    const post = paging =>
      ask('v1/query', {body: {cql: this.cql, ...this.settings, ...paging}, signal, reviver: exact});
    const paging = {page_size: pageRows, page_state: this.#pageState};
    const response = await post(paging).catch(error => {
      // CQL refuses to page ORDER BY with IN on the partition key. The message is Cassandra's.
      if (hasStatus(error, 400) && error.message.startsWith('Cannot page queries')) return post({unpaged: true});
      throw error;
    });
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
    this.complete = !answer.page_state;
    return answer.rows.map(row => this.columns.map(({name}, i) => (times[i] ? asTime(row[name], times[i]) : row[name])));
  }

  /**
   * Fetches pages until a number of rows is loaded, or all are. A page can be short or empty.
   * @param {AbortSignal} signal
   * @param {number} [count]
   * @param {() => void} [onPage]
   */
  async load(signal, count = pageRows, onPage) {
    while (!this.complete && this.loaded.length < count) {
      for (const row of await this.nextPage(signal)) this.loaded.push(row);
      onPage?.();
    }
  }

  /** Returns the loaded rows in the order that the user chose. */
  ordered() {
    if (!this.order) return this.loaded;
    return sorted(this.loaded, this.columns[this.order.index], this.order.index, this.order.direction);
  }
}
