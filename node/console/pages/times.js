// A database's timestamps as times. CQL and change logs report them as they are stored, in microseconds since 1970.
import {codeTokens, nameOf, tablesIn, wordOf} from './query-text.js';
import {lookUp} from './names.js';
import {textOf} from './query-values.js';

/** @type {Record<string, string | undefined>} */
const infinities = {'9223372036854775807': 'infinity', '-9223372036854775808': '-infinity'};

/**
 * Returns the declared type of a column that stores microseconds.
 * @param {string} table its stored name
 * @param {string} name
 */
export function timeTypeOf(table, name) {
  const column = lookUp(table)?.table?.columns.find(column => column.name === name);
  return column?.type.includes('bigint') && column.declared_type?.startsWith('timestamp') ? column.declared_type : undefined;
}

/**
 * Writes a stored value as a query inside the database returns it.
 * @param {unknown} value
 * @param {string} type from timeTypeOf
 * @returns {unknown}
 */
export function asTime(value, type) {
  if (Array.isArray(value)) return value.map(element => asTime(element, type));
  const digits = textOf(value);
  if (!/^-?\d+$/.test(digits)) return value;
  const fraction = (BigInt(digits) % 1_000_000n + 1_000_000n) % 1_000_000n;
  const date = new Date(Number((BigInt(digits) - fraction) / 1000n));
  if (Number.isNaN(date.getTime())) return infinities[digits] ?? value;
  const decimals = `.${String(fraction).padStart(6, '0')}`.replace(/\.?0*$/, '');
  return date.toISOString().slice(0, -5) + decimals + (type.includes('with time zone') ? '+00:00' : '');
}

/**
 * Writes the timestamps of a key as times. A node reports a key as `name = value AND …`, or as its only value.
 * @param {string} table its stored name
 * @param {string} key
 */
export function keyWithTimes(table, key) {
  const first = lookUp(table)?.table?.columns[0].name ?? '';
  return key.replace(/'[^']*'|^(-?\d+)$|(\w+) = (-?\d+)\b/g, (all, only, name = first, digits = only) => {
    const type = digits && timeTypeOf(table, name);
    return type ? all.slice(0, -digits.length) + `'${asTime(digits, type)}'` : all;
  });
}

/**
 * Returns timeTypeOf for each column of a result of the CQL engine.
 * @param {string} statement
 * @param {string} keyspace
 * @param {Column[]} columns
 */
export function timeTypesOf(statement, keyspace, columns) {
  const tokens = codeTokens(statement);
  const [from] = tablesIn(tokens, keyspace);
  return columns.map(({name, type}) => {
    if (!from || !type.includes('bigint')) return undefined;
    const alias = tokens.findIndex((token, i) => wordOf(tokens[i - 1]) === 'as' && nameOf(token) === name);
    const isExtreme = tokens[alias - 2]?.text === ')' && /^(min|max)$/.test(wordOf(tokens[alias - 5]));
    const isColumn = /^(,|select|distinct)$/i.test(tokens[alias - 3]?.text ?? '');
    const source = alias < 0 ? name.replace(/^system\.(?:min|max)\((.*)\)$/, '$1')
      : isExtreme ? nameOf(tokens[alias - 3]) : isColumn ? nameOf(tokens[alias - 2]) : '';
    return timeTypeOf(`${from.keyspace}.${from.name}`, source);
  });
}
