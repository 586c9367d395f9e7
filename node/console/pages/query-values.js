// Values of a result: their exact text, and their order.

/** @param {Column} column */
export const isNumeric = ({type}) => /^(tinyint|smallint|int|bigint|varint|counter|float|double|decimal)$/.test(type);
/** @param {Column} column */
export const isTime = ({type}) => type === 'date' || type === 'timestamp';

/** JSON that JavaScript would alter: a number with other digits than its double, or an object, whose keys it may reorder. */
export class Exact {
  /** @param {string} json */
  constructor(json) {
    this.json = json;
  }
}

const jsonTokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:]+/g;

/**
 * Parses a response that has stored values. JSON.parse would round their numbers, and sort and merge their keys.
 * @template T
 * @param {string} text
 * @param {(member: string) => number} depthOf how deep the stored values are in a member of the response; its own members are at 2
 * @returns {T}
 */
export function parseExact(text, depthOf) {
  const tokens = text.match(jsonTokens) ?? [];
  let at = 0;
  /** @type {(depth: number, storedAt: number) => unknown} */
  function value(depth, storedAt) {
    const first = at++, token = tokens[first];
    if (token !== '{' && token !== '[') {
      const parsed = JSON.parse(token); // it throws at the end of an incomplete text
      return typeof parsed === 'number' && String(parsed) !== token ? new Exact(token) : parsed;
    }
    /** @type {[string, unknown][]} */
    const entries = [];
    while (tokens[at] !== '}' && tokens[at] !== ']') {
      const key = token === '{' ? JSON.parse(tokens[at]) : '';
      if (token === '{') at += 2;
      entries.push([key, value(depth + 1, depth ? storedAt : depthOf(key))]);
      if (tokens[at] === ',') at++;
    }
    at++;
    if (token === '[') return entries.map(([, element]) => element);
    return depth < storedAt ? Object.fromEntries(entries) : new Exact(tokens.slice(first, at).join(''));
  }
  return /** @type {T} */ (value(0, Infinity));
}

/** @type {(value: unknown) => string} */
export const jsonOf = value =>
  value instanceof Exact ? value.json : Array.isArray(value) ? `[${value.map(jsonOf)}]` : JSON.stringify(value);

/** @param {unknown} value */
export const textOf = value => (typeof value === 'string' ? value : jsonOf(value));

/**
 * Returns the nearest double, or NaN. A date or timestamp becomes Unix seconds.
 * @param {unknown} value
 * @param {Column} column
 */
export function numberOf(value, column) {
  if (typeof value === 'number') return value;
  if (value === null || value === '') return NaN;
  return isTime(column) ? Date.parse(textOf(value).replace(' ', 'T')) / 1000 : Number(textOf(value));
}

/** @type {(count: number, noun: string) => string} */
export const counted = (count, noun) => `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;

/** @type {<T>(a: T, b: T) => number} */
const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/**
 * Compares two numbers that round to the same double.
 * @param {string} a
 * @param {string} b
 */
function compareDigits(a, b) {
  const [x, y] = [a, b].map(text => {
    const [, sign, whole = '', fraction = '', exponent = 0] = text.match(/^(-?)(\d+)\.?(\d*)(?:e([-+]?\d+))?$/i) ?? [];
    const digits = (whole + fraction).replace(/^0+/, '');
    const magnitude = digits.length - fraction.length + Number(exponent);
    return {sign: digits ? (sign ? -1 : 1) : 0, magnitude, digits: digits.replace(/0+$/, '')};
  });
  return x.sign - y.sign || x.sign * (x.magnitude - y.magnitude || compare(x.digits, y.digits));
}

/**
 * Returns the rows in the order of one column, with nulls last.
 * @param {Values[]} rows
 * @param {Column} column
 * @param {number} index of the column
 * @param {number} direction 1 or -1
 */
export function sorted(rows, column, index, direction) {
  const numeric = isNumeric(column);
  const keyed = rows
    .filter(row => row[index] !== null)
    .map(row => {
      const number = numeric ? numberOf(row[index], column) : 0;
      return {row, text: textOf(row[index]), number: number || 0, nan: Number.isNaN(number)};
    });
  const byText = numeric ? compareDigits : compare;
  keyed.sort(
    (a, b) =>
      direction *
      (compare(a.nan, b.nan) || compare(a.number, b.number) || (a.text === b.text ? 0 : byText(a.text, b.text))),
  );
  return keyed.map(({row}) => row).concat(rows.filter(row => row[index] === null));
}
