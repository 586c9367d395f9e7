// Rows as a CSV file. People open it in a spreadsheet, so by default no text in it can run as a formula.
import {html} from './kit.js';

const formula = /^ *[=+\-@\t\r\n]/;
const textual = /^(text|varchar|ascii)$/;

/**
 * @param {unknown} value
 * @param {boolean} escape whether a formula gets an apostrophe in front
 */
function field(value, escape) {
  if (value === null || value === undefined) return '';
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  if (typeof value !== 'string' && !/[",;]/.test(text)) return text;
  return `"${escape && formula.test(text) ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

/**
 * @param {Column[]} columns
 * @param {Row[]} rows
 * @param {boolean} safe
 */
export function csv(columns, rows, safe) {
  const header = columns.map(c => field(c.name, safe));
  const lines = rows.map(row => columns.map(c => field(row[c.name], safe && textual.test(c.type))));
  return [header, ...lines].map(fields => `${fields.join(',')}\r\n`).join('');
}

/**
 * @param {Column[]} columns
 * @param {Row[]} rows
 */
export function download(columns, rows) {
  const safe = html('input', {type: 'checkbox', checked: ''});
  function save() {
    // Without the byte order mark, Excel doesn't read the file as UTF-8.
    const url = URL.createObjectURL(new Blob(['\ufeff', csv(columns, rows, safe.checked)], {type: 'text/csv'}));
    html('a', {href: url, download: 'rows.csv'}).click();
    URL.revokeObjectURL(url);
  }
  return html('p', {}, html('button', {onclick: save}, 'Download these rows as CSV'), ' ',
    html('label', {}, safe, ' Keep text from running as a formula'));
}
