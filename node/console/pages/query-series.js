// Turns rows into the series of a chart, and chooses a chart that suits a result.
import {counted, isNumeric, isTime, numberOf, textOf} from './query-values.js';
import {escaped} from './text.js';

const maxSeries = 10;
const maxCategories = 200;
const maxChosenMeasures = 4;
/** Measures share the vertical axis by default only if their largest values differ by less than this factor. */
const similarScale = 10;

/**
 * Chooses the horizontal axis (time, else text, else a number), the measures, and a column that splits the rows into
 * series.
 * @param {Column[]} columns at least one is numeric
 * @param {Values[]} rows
 * @returns {ChartChoice}
 */
export function chooseChart(columns, rows) {
  /** @param {number[]} indexes */
  const distinct = (...indexes) => new Set(rows.map(row => JSON.stringify(indexes.map(i => row[i])))).size;
  const all = [...columns.keys()];
  const numbers = all.filter(i => isNumeric(columns[i]));
  const labels = all.filter(i => !isNumeric(columns[i]) && !isTime(columns[i]));
  const times = all.filter(i => isTime(columns[i]));
  /** @param {number} i */
  const varies = i => distinct(i) > 1;

  // In "month, origin, count" the number is the axis, and the text names the series.
  const numberFirst =
    numbers.length > 1 &&
    labels.every(i => distinct(i) < rows.length) &&
    (labels.length === 0 || (labels.length === 1 && distinct(labels[0]) <= maxSeries));
  const x = times.find(varies) ?? (numberFirst ? numbers[0] : (labels.find(varies) ?? labels[0] ?? times[0] ?? -1));
  const repeats = x >= 0 && distinct(x) < rows.length;
  const others = repeats ? labels.filter(i => i !== x && varies(i)) : [];
  const group = others.find(i => distinct(x, i) === rows.length) ?? others.find(i => distinct(i) <= maxSeries) ?? -1;

  const measures = numbers.filter(i => i !== x);
  const sizes = measures.map(i =>
    rows.reduce((most, row) => Math.max(most, Math.abs(numberOf(row[i], columns[i])) || 0), 0),
  );
  const similar = measures.filter(
    (_, i) => i === 0 || (sizes[i] * similarScale > sizes[0] && sizes[i] < sizes[0] * similarScale),
  );
  const y = similar.slice(0, group < 0 ? maxChosenMeasures : 1);

  if (x < 0 || labels.includes(x)) return {kind: 'bar', x, y, group};
  const unique = !repeats || (group >= 0 && distinct(x, group) === rows.length);
  return {kind: unique ? 'line' : 'scatter', x, y, group};
}

/**
 * Gives each row its position on the horizontal axis, and leaves out the rows that have none.
 * @param {Column | undefined} column undefined for the row number
 * @param {number} x
 * @param {Values[]} rows
 * @param {string[]} notes
 */
function place(column, x, rows, notes) {
  if (!column) return {points: rows.map((row, i) => ({row, x: i + 1}))};
  if (isNumeric(column) || isTime(column)) {
    const points = rows.map(row => ({row, x: numberOf(row[x], column)})).filter(point => Number.isFinite(point.x));
    if (points.length < rows.length)
      notes.push(`Left out: ${counted(rows.length - points.length, 'row')} without a value in ${column.name}.`);
    return {points: points.sort((a, b) => a.x - b.x)};
  }
  const groups = [...Map.groupBy(rows, row => escaped(textOf(row[x])))];
  if (groups.length > maxCategories)
    notes.push(`The chart shows the first ${maxCategories} of ${counted(groups.length, 'value')} of ${column.name}.`);
  const kept = groups.slice(0, maxCategories);
  return {
    categories: kept.map(([name]) => name),
    points: kept.flatMap(([, same], i) => same.map(row => ({row, x: i}))),
  };
}

/**
 * @param {Column[]} columns
 * @param {Values[]} rows
 * @param {ChartChoice} choice
 * @returns {ChartData} whose notes name everything that was left out or combined
 */
export function buildSeries(columns, rows, {kind, x, y, group}) {
  /** @type {string[]} */
  const notes = [];
  const {points, categories} = place(columns[x], x, rows, notes);
  /** @type {number[]} */
  const xs = [];
  const slotted = points.map(point => {
    if (kind === 'scatter' || xs.at(-1) !== point.x) xs.push(point.x);
    return {row: point.row, slot: xs.length - 1};
  });

  let all = [...Map.groupBy(slotted, ({row}) => (group < 0 ? '' : textOf(row[group])))].flatMap(([name, members]) =>
    y.map(i => {
      const cells = members
        .map(({row, slot}) => ({slot, value: numberOf(row[i], columns[i])}))
        .filter(cell => Number.isFinite(cell.value));
      const label = escaped(group < 0 ? columns[i].name : y.length > 1 ? `${name}: ${columns[i].name}` : name || '(empty)');
      return {label, cells, size: cells.reduce((sum, cell) => sum + Math.abs(cell.value), 0)};
    }),
  );
  if (all.length > maxSeries) {
    notes.push(`The chart shows the ${maxSeries} largest of ${all.length.toLocaleString('en')} series.`);
    all = all.sort((a, b) => b.size - a.size).slice(0, maxSeries);
  }

  let summed = false;
  const series = all.map(({label, cells}) => {
    /** @type {(number | null)[]} */
    const values = xs.map(() => null);
    for (const {slot, value} of cells) {
      summed ||= values[slot] !== null;
      values[slot] = (values[slot] ?? 0) + value;
    }
    return {label, values};
  });
  if (summed) notes.push(`Rows with the same ${columns[x].name} are added up. Use GROUP BY for another aggregate.`);
  return {xs, categories, series, notes};
}
