// Rows as a table, with bars for one column of numbers.
import {download} from './csv.js';
import {html, svg, table} from './kit.js';

const numeric = /^(tinyint|smallint|int|bigint|varint|counter|float|double|decimal)$/;

// exact keeps the digits of integers that a double can't hold.
/** @type {Reviver} */
export function exact(_, value, context) {
  if (typeof value !== 'number' || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
  return context ? JSON.rawJSON(context.source) : `about ${value}`;
}

/** @param {unknown} value */
const text = value => typeof value === 'string' ? value : JSON.stringify(value);
/** @param {unknown} value */
const cell = value => value === null ? html('i', {class: 'quiet'}, 'null') : text(value);

/**
 * @param {string} label
 * @param {string} name
 * @param {Row[]} rows
 */
function chart(label, name, rows) {
  const values = rows.map(row => Number(text(row[name]))).map(n => Number.isFinite(n) ? n : 0);
  const low = Math.min(0, ...values), span = Math.max(0, ...values) - low || 1;
  /** @param {number} n */
  const bar = n => svg('svg', {class: 'bar', 'aria-hidden': true}, svg('rect', {x: `${100 * (Math.min(n, 0) - low) / span}%`, width: `${100 * Math.abs(n) / span}%`, height: '100%', rx: 2}));
  return table('Chart', [label, name, 'Chart'], rows.map((row, i) => [cell(row[label]), cell(row[name]), bar(values[i])]));
}

/**
 * @param {Column[]} columns
 * @param {Row[]} rows
 */
export function result(columns, rows) {
  if (!rows.length) return [];
  const names = columns.map(c => c.name);
  const plain = table('Rows', names, rows.map(row => names.map(name => cell(row[name]))));
  const shown = html('div', {}, plain);
  const charts = columns.filter(c => numeric.test(c.type)).map(c => new Option(`Chart of ${c.name}`, c.name));
  /** @type {HTMLSelectElement} */
  const view = html('select', {'aria-label': 'View', onchange: () => shown.replaceChildren(view.value ? chart(names[0], view.value, rows) : plain)}, new Option('Table', ''), charts);
  const save = download(columns, rows);
  return charts.length ? [view, shown, save] : [shown, save];
}
