// The result grid. Only the rows in sight are elements. The selected cell's whole value appears below the grid.
import {html} from './kit.js';
import {isNumeric, textOf} from './query-values.js';
import {copyAsStored, escaped, verbatim} from './text.js';

const rowPixels = 28; // as in query.css
const drawnRows = 60;
const rowsAbove = 10;
const sampledRows = 500;
const maxColumnCharacters = 48;
const maxCellCharacters = 300;
// Each mark is an element, so beyond this length the white space of a value is left unmarked.
const maxMarkedCharacters = 20_000;

/** @type {Record<string, [number, number] | undefined>} rows and columns to move by */
const moves = {
  ArrowUp: [-1, 0],
  ArrowDown: [1, 0],
  ArrowLeft: [0, -1],
  ArrowRight: [0, 1],
  PageUp: [-10, 0],
  PageDown: [10, 0],
  Home: [-Infinity, 0],
  End: [Infinity, 0],
};

/** @type {(n: number, count: number) => number} */
const clamp = (n, count) => Math.max(0, Math.min(n, count - 1));

export class Grid {
  #body = html('tbody');
  #detail = html('pre', {class: 'cell-detail', tabindex: 0, hidden: ''});
  /** @type {Values[]} */
  #shown = [];
  #first = -1;
  #selected = {row: -1, column: 0};
  #rows;
  #heads;
  #table;
  #scroller;

  /**
   * @param {import('./query-rows.js').Rows} rows
   * @param {() => void} onSort
   */
  constructor(rows, onSort) {
    this.#rows = rows;
    this.#heads = rows.columns.map((column, index) => {
      const sort = () => {
        const direction = rows.order?.index === index ? rows.order.direction : 0;
        rows.order = direction < 0 ? undefined : {index, direction: direction ? -1 : 1};
        onSort();
      };
      return html(
        'th',
        {class: isNumeric(column) ? 'number' : ''},
        html(
          'button',
          {onclick: sort, title: `Sort by ${column.name}`},
          html('b', {}, verbatim(column.name)),
          html('small', {}, column.sql_type ?? column.type),
        ),
      );
    });
    this.#table = html(
      'table',
      {role: 'grid', tabindex: 0, 'aria-label': 'Rows'},
      html('thead', {}, html('tr', {'aria-rowindex': 1}, html('th', {class: 'number'}, '#'), this.#heads, html('td'))),
      this.#body,
    );
    this.#scroller = html('div', {class: 'grid', onscroll: () => this.#draw()}, this.#table);
    this.#table.onkeydown = event => {
      const move = moves[event.key];
      if (!move || event.target !== this.#table) return;
      event.preventDefault();
      this.#select(this.#selected.row + move[0], this.#selected.column + move[1]);
    };
    this.#detail.oncopy = copyAsStored;
    this.element = html('div', {}, this.#scroller, this.#detail);
  }

  /** Shows the rows that are loaded now, in their current order. */
  update() {
    const {order, columns, loaded} = this.#rows;
    this.#shown = this.#rows.ordered();
    this.#selected = {row: -1, column: 0};
    this.#detail.hidden = true;
    this.#table.removeAttribute('aria-activedescendant');
    this.#table.ariaRowCount = String(loaded.length + 1);
    this.#heads.forEach(
      (head, i) => (head.ariaSort = order?.index !== i ? null : order.direction > 0 ? 'ascending' : 'descending'),
    );

    const sample = this.#shown.slice(0, sampledRows).concat(this.#shown.slice(-sampledRows));
    const widths = [
      String(loaded.length).length,
      ...columns.map(({name, type, sql_type: shown = type}, i) =>
        Math.min(
          maxColumnCharacters,
          Math.max(name.length + 2, shown.length, ...sample.map(row => escaped(textOf(row[i]).slice(0, maxColumnCharacters)).length)),
        ),
      ),
    ].map(width => width + 3);
    widths.forEach((width, i) => (this.#table.rows[0].cells[i].style.width = `${width}ch`));
    this.#first = -1;
    this.#draw();
  }

  #draw() {
    const top = Math.floor(this.#scroller.scrollTop / rowPixels / rowsAbove - 1) * rowsAbove;
    const first = clamp(top, this.#shown.length);
    if (first === this.#first) return;
    this.#first = first;
    const visible = this.#shown.slice(first, first + drawnRows);
    /** @param {number} count */
    const space = count => {
      const row = html('tr', {'aria-hidden': true});
      row.style.height = `${count * rowPixels}px`;
      return row;
    };
    this.#body.replaceChildren(
      space(first),
      ...visible.map((values, i) => this.#row(values, first + i)),
      space(this.#shown.length - first - visible.length),
    );
    this.#mark();
  }

  /**
   * @param {Values} values
   * @param {number} row
   */
  #row(values, row) {
    const cells = values.map((value, column) =>
      html(
        'td',
        {class: isNumeric(this.#rows.columns[column]) ? 'number' : '', onclick: () => this.#select(row, column)},
        value === null ? html('i', {class: 'quiet'}, 'null') : verbatim(textOf(value).slice(0, maxCellCharacters)),
      ),
    );
    return html('tr', {'aria-rowindex': row + 2}, html('td', {class: 'number quiet'}, row + 1), cells, html('td'));
  }

  #mark() {
    const {row, column} = this.#selected;
    this.#body.querySelector('#selected-cell')?.removeAttribute('id');
    const cell = row < this.#first ? undefined : this.#body.rows[row - this.#first + 1]?.cells[column + 1];
    if (cell) cell.id = 'selected-cell';
    if (cell) this.#table.setAttribute('aria-activedescendant', cell.id);
    else this.#table.removeAttribute('aria-activedescendant');
    return cell;
  }

  /**
   * @param {number} row
   * @param {number} column
   */
  #select(row, column) {
    if (!this.#shown.length) return;
    row = clamp(row, this.#shown.length);
    column = clamp(column, this.#heads.length);
    this.#selected = {row, column};
    if (!this.#mark()) {
      this.#scroller.scrollTop = row * rowPixels;
      this.#draw();
    }
    this.#mark()?.scrollIntoView({block: 'nearest', inline: 'nearest'});
    const text = textOf(this.#shown[row][column]);
    const rest = text.slice(maxMarkedCharacters);
    this.#detail.replaceChildren(html('span', {}, verbatim(text.slice(0, maxMarkedCharacters)), rest));
    this.#detail.hidden = false;
  }
}
