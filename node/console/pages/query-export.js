// A whole result as a CSV or JSON file. People open CSV in a spreadsheet, so by default no text can run as a formula.
import {html} from './kit.js';
import {Rows} from './query-rows.js';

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
 * @typedef {object} Format
 * @property {string} extension
 * @property {(columns: Column[]) => string} head
 * @property {(columns: Column[], row: Values, index: number) => string} row
 * @property {string} tail
 */

/**
 * @param {boolean} safe whether formulas are escaped
 * @returns {Format}
 */
export const csv = safe => ({
  extension: 'csv',
  // Without the byte order mark, Excel does not read the file as UTF-8.
  head: columns => `\ufeff${columns.map(({name}) => field(name, safe)).join(',')}\r\n`,
  row: (columns, row) => `${columns.map(({type}, i) => field(row[i], safe && textual.test(type))).join(',')}\r\n`,
  tail: '',
});

/** @type {Format} */
export const json = {
  extension: 'json',
  head: () => '[',
  row(columns, row, index) {
    const members = columns.map(({name}, i) => `${JSON.stringify(name)}:${JSON.stringify(row[i])}`);
    return `${index ? ',' : ''}\n{${members.join(',')}}`;
  },
  tail: '\n]\n',
};

/**
 * Saves all rows as a file. If only some are loaded, the query runs again, and its pages go straight into the file.
 * @param {Rows} rows
 * @param {Format} format
 * @param {AbortSignal} signal
 * @param {(count: number) => void} onProgress
 * @returns {Promise<number>} the number of rows in the file
 */
export async function download(rows, format, signal, onProgress) {
  const source = rows.complete ? rows : new Rows(rows.cql, rows.settings);
  const parts = [];
  let count = 0;
  do {
    const page = source === rows ? rows.ordered() : await source.nextPage(signal);
    parts.push(new Blob([page.map(row => format.row(source.columns, row, count++)).join('')]));
    onProgress(count);
  } while (!source.complete);
  const url = URL.createObjectURL(new Blob([format.head(source.columns), ...parts, format.tail]));
  html('a', {href: url, download: `rows.${format.extension}`}).click();
  URL.revokeObjectURL(url);
  return count;
}
