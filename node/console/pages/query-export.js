// A whole result as a CSV or JSON file. People open CSV in a spreadsheet, so by default no text can run as a formula.
import {html} from './kit.js';
import {jsonOf, textOf} from './query-values.js';

const formula = /^ *[=+\-@\t\r\n]/;

/** @param {Column} column */
const isText = ({type, sql_type: declared}) => /^(text|varchar|ascii)$/.test(type) && declared !== 'json';

/**
 * @param {unknown} value
 * @param {boolean} escape whether a formula gets an apostrophe in front
 */
function field(value, escape) {
  if (value === null || value === undefined) return '';
  const text = textOf(value);
  if (typeof value !== 'string' && !/[",;]/.test(text)) return text;
  return `"${escape && formula.test(text) ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

/**
 * @typedef {object} Format
 * @property {string} extension
 * @property {(columns: Column[]) => string} head
 * @property {(columns: Column[], row: Values, index: number) => string} row
 * @property {string} tail
 * @property {(columns: Column[], row: Values) => number} [escapes] how many values of a row get an apostrophe
 */

/**
 * @param {boolean} safe whether formulas are escaped
 * @returns {Format}
 */
export const csv = safe => ({
  extension: 'csv',
  // Without the byte order mark, Excel does not read the file as UTF-8.
  head: columns => `\ufeff${columns.map(({name}) => field(name, safe)).join(',')}\r\n`,
  row: (columns, row) => `${columns.map((column, i) => field(row[i], safe && isText(column))).join(',')}\r\n`,
  tail: '',
  escapes: (columns, row) => columns.filter((column, i) => safe && isText(column) && formula.test(textOf(row[i]))).length,
});

/** @type {Format} */
export const json = {
  extension: 'json',
  head: () => '[',
  row(columns, row, index) {
    const members = columns.map(({name}, i) => `${JSON.stringify(name)}:${jsonOf(row[i])}`);
    return `${index ? ',' : ''}\n{${members.join(',')}}`;
  },
  tail: '\n]\n',
};

/**
 * Saves all rows as a file. The rows that are not loaded yet come from the same run of the statement.
 * @param {import('./query-rows.js').Rows} rows
 * @param {Format} format
 * @param {AbortSignal} signal
 * @param {(count: number) => void} onProgress
 * @returns {Promise<{count: number, escaped: number}>} the rows in the file, and the values that got an apostrophe
 */
export async function download(rows, format, signal, onProgress) {
  const parts = [];
  let count = 0,
    escaped = 0;
  for await (const page of rows.all(signal, () => onProgress(rows.loaded.length))) {
    parts.push(new Blob([page.map(row => format.row(rows.columns, row, count++)).join('')]));
    for (const row of page) escaped += format.escapes?.(rows.columns, row) ?? 0;
    onProgress(count);
  }
  const url = URL.createObjectURL(new Blob([format.head(rows.columns), ...parts, format.tail]));
  html('a', {href: url, download: `rows.${format.extension}`}).click();
  URL.revokeObjectURL(url);
  return {count, escaped};
}
