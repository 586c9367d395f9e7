// Writes the query that charts a series table over its whole time.
import {ask} from './http.js';
import {written} from './query-text.js';
import {isNumeric, numberOf} from './query-values.js';

const maxSteps = 400;
const maxLines = 10;
const maxMeasures = 4;
/** @type {[string, number][]} with their seconds */
const steps = [
  ['1 second', 1],
  ['10 seconds', 10],
  ['1 minute', 60],
  ['5 minutes', 300],
  ['1 hour', 3600],
  ['6 hours', 21_600],
  ['1 day', 86_400],
  ['7 days', 604_800],
];

/**
 * Returns the time column of a table that can be charted.
 * @param {Relation} table
 */
export function timeOf({series, columns}) {
  const time = columns.find(({kind}) => kind === 'clustering');
  return series && time?.type === 'timestamp' ? time : undefined;
}

/**
 * Averages the first measures by a step that suits the table's span, with one line for each series if there are few.
 * @param {Relation} table has a timeOf
 * @param {string} consistency
 */
export async function trendQuery(table, consistency) {
  const time = /** @type {Column} */ (timeOf(table));
  const from = `${written(table.keyspace)}.${written(table.name)}`,
    at = written(time.name);
  const declared = (table.declared ?? []).flatMap(name => table.columns.filter(column => column.name === name));
  const keys = declared.filter(({kind}) => kind === 'partition_key');
  const key = keys.length === 1 && keys[0].type === 'text' ? written(keys[0].name) : undefined;
  const lines = key ? `count(DISTINCT ${key})` : '0';
  const cql = `SELECT min(${at}) AS low, max(${at}) AS high, ${lines} AS lines FROM ${from}`;
  /** @type {QueryAnswer} */
  const {rows} = await ask('v1/query', {body: {cql, database: table.database, language: 'sql', consistency}});
  const span = numberOf(rows[0].high, time) - numberOf(rows[0].low, time) || 0;
  const [step] = steps.find(([, seconds]) => span <= maxSteps * seconds) ?? steps[steps.length - 1];

  const numbers = declared.filter(column => column.kind === 'regular' && isNumeric(column));
  const fractions = numbers.filter(({type}) => type === 'double' || type === 'float');
  const means = (fractions.length ? fractions : numbers)
    .slice(0, maxMeasures)
    .map(({name}) => `avg(${written(name)}) AS ${written(name)}`);
  const groups = [`time_bucket('${step}', ${at}) AS ${at}`, ...(key && Number(rows[0].lines) <= maxLines ? [key] : [])];
  const positions = groups.map((_, i) => i + 1).join(', ');
  return `SELECT ${groups.join(', ')},
  ${means.join(', ') || 'count(*) AS points'}
FROM ${from} GROUP BY ${positions} ORDER BY ${positions}`;
}
