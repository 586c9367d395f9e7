// A result as a line, bar or scatter chart, with controls for its axes and series.
import uPlot from './uplot.js';
import {html, note} from './kit.js';
import {Plot, dots} from './plot.js';
import {labelled, picker} from './query-controls.js';
import {buildSeries, chooseChart} from './query-series.js';
import {counted, isNumeric, isTime} from './query-values.js';

const height = 340;
const characterPixels = 6.5;
const maxLabelCharacters = 22;
const barsShare = 0.8; // of the distance between two positions
const narrowestRange = 1e-12; // as a share of the values
const day = 86400;
// From which distance between ticks a label applies, and what it gains in a new year, month, day, hour, minute or second.
const timeLabels = [
  [365 * day, '{YYYY}', null, null, null, null, null, null, 1],
  [28 * day, '{MMM}', '\n{YYYY}', null, null, null, null, null, 1],
  [day, '{MMM} {D}', '\n{YYYY}', null, null, null, null, null, 1],
  [60, '{HH}:{mm}', '\n{MMM} {D}, {YYYY}', null, '\n{MMM} {D}', null, null, null, 1],
  [1, '{HH}:{mm}:{ss}', '\n{MMM} {D}, {YYYY}', null, '\n{MMM} {D}', null, null, null, 1],
  [0, '{mm}:{ss}.{fff}', '\n{MMM} {D}, {HH}:{mm}', null, null, '\n{HH}:{mm}', null, null, 1],
];
const number = new Intl.NumberFormat('en', {
  maximumFractionDigits: 2,
  maximumSignificantDigits: 4,
  roundingPriority: 'morePrecision',
});

/**
 * Widens a range whose ends a double can barely tell apart. uPlot would never finish counting its ticks.
 * @param {number} min
 * @param {number} max
 * @returns {[number, number]}
 */
function wideEnough(min, max) {
  const missing = Math.max(0, narrowestRange * Math.max(Math.abs(min), Math.abs(max)) - (max - min));
  return [min - missing / 2, max + missing / 2];
}

/** @type {uPlot.Range.Function} */
function aroundValues(_, min, max) {
  const [low, high] = uPlot.rangeNum(min, max, 0.1, true);
  return wideEnough(low ?? 0, high ?? 1);
}

/** @param {number[]} xs */
function smallestStep(xs) {
  const step = xs.reduce((least, x, i) => (x > xs[i - 1] ? Math.min(least, x - xs[i - 1]) : least), Infinity);
  return Number.isFinite(step) ? step : 1;
}

/**
 * Returns an axis with a name at each position. Names that do not fit side by side are slanted.
 * @param {Plot} plot
 * @param {string[]} categories
 * @returns {{axis: uPlot.Axis, leftPadding: () => number}} the padding makes room for the first name
 */
function categoryAxis(plot, categories) {
  const names = categories.map(name => (name.length > maxLabelCharacters ? `${name.slice(0, maxLabelCharacters - 1)}…` : name));
  const widest = characterPixels * Math.max(0, ...names.map(name => name.length));
  const slanted = () => (widest + 8) * names.length > plot.clientWidth - 60;
  const overhang = () => 0.65 * characterPixels * (names[0]?.length ?? 0) - 36 - plot.clientWidth / names.length / 2;
  /** @type {uPlot.Axis} */
  const axis = {
    ...plot.axis(),
    grid: {show: false},
    incrs: [1, 2, 5, 10, 20, 50],
    space: 16,
    rotate: () => (slanted() ? 50 : 0),
    size: () => (slanted() ? 24 + 0.77 * widest : 32),
    values: (_, ticks) => ticks.map(tick => names[tick] ?? ''),
  };
  return {axis, leftPadding: () => (slanted() ? Math.max(0, overhang()) : 0)};
}

/**
 * Returns a horizontal axis of times or numbers.
 * @param {Plot} plot
 * @param {Column | undefined} column
 * @param {number[]} xs
 * @returns {uPlot.Axis}
 */
function scaleAxis(plot, column, xs) {
  if (column && isTime(column)) {
    const finest = column.type === 'date' ? 0.75 * day : 0; // no ticks between two dates
    /** @type {uPlot.Axis.Space} */
    const space = (_, __, min, max, pixels) => Math.max(70, (pixels * finest) / (max - min));
    return {...plot.axis(), space, values: timeLabels};
  }
  const digits = Math.max(...[xs[0], xs[xs.length - 1]].map(x => String(Math.round(x)).length));
  return {...plot.axis(), space: Math.max(70, 1.3 * characterPixels * digits), values: (_, ticks) => ticks.map(String)};
}

/**
 * @param {string} kind
 * @param {ChartData} data
 * @param {number} index of the series
 * @param {string} color
 * @returns {uPlot.Series}
 */
function seriesStyle(kind, {xs, series}, index, color) {
  if (kind === 'line' && series.length === 1) return {stroke: color, width: 1.5, points: dots(color)};
  if (kind === 'line') return {stroke: color, width: 1.5, spanGaps: true, points: {fill: color}};
  if (kind === 'scatter')
    return {stroke: color, paths: () => null, points: {show: true, size: 5, width: 0, fill: color}};
  const width = (barsShare * smallestStep(xs)) / series.length;
  const paths = uPlot.paths.bars?.({
    disp: {
      x0: {unit: 1, values: () => xs.map(x => x + (index - series.length / 2) * width)},
      size: {unit: 1, values: () => [width]},
    },
  });
  return {stroke: color, fill: color, width: 0, paths, points: {show: false}};
}

/**
 * @param {Plot} plot
 * @param {Column | undefined} column of the horizontal axis
 * @param {string} kind
 * @param {ChartData} data
 * @returns {import('./plot.js').Drawing}
 */
function drawing(plot, column, kind, data) {
  const {xs, categories, series} = data;
  const time = Boolean(column && isTime(column));
  const named = categories && categoryAxis(plot, categories);
  const step = smallestStep(xs),
    span = xs[xs.length - 1] - xs[0];
  const margin = kind === 'bar' || named || !span ? step / 2 : 0;
  /** @type {uPlot.Range.Function} */
  function withMargin(_, min, max) {
    const room = margin || (kind === 'scatter' ? 0.02 * (max - min) : 0);
    return wideEnough(min - room, max + room);
  }
  const label = `${kind} chart of ${series.map(one => one.label).join(', ')} by ${column?.name ?? 'row'}, ${counted(xs.length, 'point')}`;
  /** @param {number} x */
  function describeX(x) {
    if (!time) return categories?.[x] ?? String(x);
    const text = new Date(1000 * x).toISOString();
    return column?.type === 'date' ? text.slice(0, -14) : text.replace('T', ' ').replace('.000Z', 'Z');
  }
  /** @type {uPlot.Range.Function} */
  const fromZero = (_, min, max) => (min || max ? [1.05 * Math.min(0, min), 1.05 * Math.max(0, max)] : [0, 1]);
  return {
    data: [xs, ...series.map(one => one.values)],
    options: {
      height,
      tzDate: seconds => uPlot.tzDate(new Date(1000 * seconds), 'Etc/UTC'),
      scales: {x: {time, range: withMargin}, y: {range: kind === 'scatter' ? aroundValues : fromZero}},
      padding: [null, null, null, named?.leftPadding ?? null],
      axes: [named?.axis ?? scaleAxis(plot, column, xs), plot.valueAxis()],
      series: [
        {label: column?.name ?? 'row', value: (_, x) => (x === null ? '–' : describeX(x))},
        ...series.map(
          (one, i) =>
            /** @type {uPlot.Series} */ ({
              label: one.label,
              value: (_, y) => (y === null ? '–' : number.format(y)),
              ...seriesStyle(kind, data, i, plot.seriesColor(i)),
            }),
        ),
      ],
      legend: {markers: {width: 0, fill: (_, i) => plot.seriesColor(i - 1)}},
      cursor: {y: false, points: {show: kind === 'bar' ? false : undefined}},
      hooks: {init: [chart => Object.assign(chart.ctx.canvas, {role: 'img', ariaLabel: label})]},
    },
  };
}

/** @param {import('./query-rows.js').Rows} rows has a numeric column */
export function chartView(rows) {
  const {columns} = rows;
  const choice = chooseChart(columns, rows.loaded);
  const plot = new Plot(),
    notes = html('div');

  function update() {
    const data = buildSeries(columns, rows.ordered(), choice);
    plot.hidden = !data.xs.length || !data.series.length;
    notes.replaceChildren(...[...data.notes, ...(plot.hidden ? ['There are no values to draw.'] : [])].map(note));
    const {x, kind} = choice;
    plot.show(() => drawing(plot, columns[x], kind, data));
  }

  /** @param {Partial<ChartChoice>} change */
  function choose(change) {
    Object.assign(choice, change);
    update();
  }
  const names = columns.map(({name}, i) => [String(i), name]);
  const measures = [...columns.keys()]
    .filter(i => isNumeric(columns[i]))
    .map(i => {
      const onchange = () =>
        choose({y: choice.y.includes(i) ? choice.y.filter(other => other !== i) : [...choice.y, i]});
      return html(
        'label',
        {},
        html('input', {type: 'checkbox', onchange, ...(choice.y.includes(i) && {checked: ''})}),
        columns[i].name,
      );
    });
  const controls = html(
    'div',
    {class: 'controls'},
    labelled(
      'Type',
      picker(
        [
          ['line', 'Line'],
          ['bar', 'Bar'],
          ['scatter', 'Scatter'],
        ],
        choice.kind,
        kind => choose({kind}),
      ),
    ),
    labelled(
      'X axis',
      picker([['-1', 'Row number'], ...names], String(choice.x), x => choose({x: Number(x)})),
    ),
    labelled(
      'Series by',
      picker([['-1', 'None'], ...names], String(choice.group), group => choose({group: Number(group)})),
    ),
    html(
      'div',
      {class: 'controls', role: 'group', 'aria-label': 'Y axis'},
      html('span', {class: 'quiet'}, 'Y axis'),
      measures,
    ),
  );
  return {element: html('div', {}, controls, plot, notes), update};
}
