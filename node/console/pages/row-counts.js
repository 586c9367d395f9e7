// The numbers of rows. Each costs a short scan, so only those on the screen are fetched, and not often.
import {ask} from './http.js';
import {html, patch, repeat} from './kit.js';

const tablesPerRequest = 8;
const freshMilliseconds = 30000;
const twoDigits = new Intl.NumberFormat('en', {maximumSignificantDigits: 2});

/** @param {RowCount} [count] */
function described(count) {
  switch (count?.status) {
  case undefined: return html('span', {class: 'quiet'}, '…');
  case 'counted': return html('span', {}, count.rows.toLocaleString('en'));
  case 'estimated': return html('span', {title: 'An estimate'}, `≈\u00a0${twoDigits.format(count.rows)}`);
  case 'at_least': return html('span', {title: 'There is no estimate yet'}, `≥\u00a0${count.rows.toLocaleString('en')}`);
  case 'denied': return html('span', {class: 'quiet', title: 'This role lacks SELECT on the table'}, 'no access');
  default: return html('span', {class: 'quiet', title: count?.error ?? ''}, 'unknown');
  }
}

// RowCounts fills the cells of one visit to a page.
export class RowCounts {
  /** @type {Map<string, RowCount & {at: number}>} by stored name */
  #known = new Map();

  /** @param {string} stored */
  cell(stored) {
    return html('span', {'data-rows': stored}, described(this.#known.get(stored)));
  }

  /** @param {HTMLElement} element has the cells */
  fill(element) {
    repeat(element, () => .25, () => this.#fetch(element));
    return element;
  }

  /** @param {HTMLElement} element */
  async #fetch(element) {
    const cells = new Map([...element.querySelectorAll('[data-rows]')]
      .filter(cell => Math.abs(cell.getBoundingClientRect().top - innerHeight / 2) < innerHeight)
      .map(cell => [cell.getAttribute('data-rows') ?? '', cell]));
    /** @param {string} name */
    const age = name => Date.now() - (this.#known.get(name)?.at ?? 0);
    const due = [...cells.keys()].filter(name => age(name) > freshMilliseconds)
      .sort((a, b) => age(b) - age(a)).slice(0, tablesPerRequest);
    if (!due.length) return;
    /** @type {{tables: RowCount[]}} */
    const {tables} = await ask(`v1/rows?${new URLSearchParams(due.map(name => ['table', name]))}`)
      .catch(error => ({tables: due.map(table => ({table, rows: 0, status: 'failed', error: error.message}))}));
    for (const count of tables) {
      this.#known.set(count.table, {...count, at: Date.now()});
      const cell = cells.get(count.table);
      if (cell) patch(cell, [described(count)]);
    }
  }
}
