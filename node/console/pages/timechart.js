// A line chart of measurements over time, with events marked.
import {Plot, dots} from './plot.js';

/**
 * @typedef {object} TimeChartOptions
 * @property {string} label the accessible name
 * @property {(value: number) => string} [format] for the vertical axis and the legend
 * @property {number} [height] in pixels
 * @property {string} [sync] charts with the same key share their cursor
 * @property {boolean} [binary] puts the ticks at powers of two, for bytes
 * @property {(from: number, to: number) => void} [onZoom] receives a dragged range, in place of zooming
 *
 * @typedef {object} TimeChartData
 * @property {number[]} times Unix seconds, ascending
 * @property {{label: string, values: (number | null)[]}[]} series null is a gap
 * @property {[number, number]} [range]
 * @property {boolean[]} [partial] shades the step that ends at each time for which it is true
 * @property {{time: number, text: string, kind?: string}[]} [events] kind is bad, warn, good or quiet
 *
 * @typedef {import('./uplot.js').default} Chart
 */

const eventReachPixels = 6;
const powersOfTwo = Array.from({length: 53}, (_, power) => 2 ** power);
const plainNumber = new Intl.NumberFormat('en', {maximumFractionDigits: 2});

/** @type {(chart: Chart, ticks: number[], axis: number, space: number, step: number) => string[]} */
const timesOfDay = (_chart, ticks, _axis, _space, step) => ticks.map(tick =>
  new Date(1000 * tick).toLocaleTimeString('en', {timeStyle: step < 60 ? 'medium' : 'short', hourCycle: 'h23'}));

/** @param {TimeChartOptions} options */
export function timeChart({label, format, height = 180, sync, binary, onZoom}) {
  const plot = new Plot();
  const eventText = Object.assign(document.createElement('div'), {className: 'plot-events'});
  /** @type {TimeChartData} */
  let shown = {times: [], series: []};
  /** @returns {import('./uplot.js').default.AlignedData} */
  const columns = () => [shown.times, ...shown.series.map(series => series.values)];

  /** @param {Chart} chart */
  function shadePartial(chart) {
    const {ctx, bbox} = chart;
    /** @param {number} time */
    const x = time => Math.round(Math.min(Math.max(chart.valToPos(time, 'x', true), bbox.left), bbox.left + bbox.width));
    ctx.save();
    Object.assign(ctx, {fillStyle: plot.color('quiet'), globalAlpha: .12});
    shown.times.forEach((time, i) => {
      const left = x(shown.times[i - 1] ?? time);
      if (shown.partial?.[i]) ctx.fillRect(left, bbox.top, x(time) - left, bbox.height);
    });
    ctx.restore();
  }

  /** @param {Chart} chart */
  function drawEvents(chart) {
    const {ctx, bbox} = chart;
    ctx.save();
    ctx.lineWidth = devicePixelRatio;
    ctx.setLineDash([4 * devicePixelRatio, 3 * devicePixelRatio]);
    for (const event of shown.events ?? []) {
      const x = chart.valToPos(event.time, 'x', true);
      if (x < bbox.left || x > bbox.left + bbox.width) continue;
      ctx.strokeStyle = plot.color(event.kind ?? 'quiet');
      ctx.beginPath();
      ctx.moveTo(x, bbox.top);
      ctx.lineTo(x, bbox.top + bbox.height);
      ctx.stroke();
    }
    ctx.restore();
  }

  /** @param {Chart} chart */
  function describeEvents(chart) {
    const left = chart.over.matches(':hover') ? chart.cursor.left ?? -Infinity : -Infinity;
    const near = shown.events?.filter(event => Math.abs(chart.valToPos(event.time, 'x') - left) <= eventReachPixels);
    eventText.textContent = near?.map(event => event.text).join('\n') ?? '';
  }

  /** @param {Chart} chart */
  function zoom(chart) {
    const {left, width} = chart.select;
    if (!onZoom || !width) return;
    chart.setSelect({left: 0, top: 0, width: 0, height: 0}, false);
    onZoom(chart.posToVal(left, 'x'), chart.posToVal(left + width, 'x'));
  }

  /** @param {Chart} chart */
  function ready(chart) {
    Object.assign(chart.ctx.canvas, {role: 'img', ariaLabel: label});
    chart.over.append(eventText);
  }

  /** @type {(chart: Chart, value: number | null, series: number, index: number | null) => string} */
  function legendValue(chart, value, series, index) {
    const number = index === null ? chart.data[series].at(-1) : value;
    return typeof number === 'number' ? (format ?? plainNumber.format)(number) : '–';
  }

  /** @returns {import('./plot.js').Drawing} */
  const describe = () => ({
    data: columns(),
    options: {
      height,
      scales: {y: {range: (_, __, max) => [0, max > 0 ? 1.08 * max : binary ? 2 ** 20 : 1]}},
      axes: [
        {...plot.axis(), space: 70, size: 28, values: timesOfDay},
        {...plot.valueAxis(format), space: 24, ...binary && {incrs: powersOfTwo}},
      ],
      series: [
        {label: 'Time', value: (_, time) => time ? new Date(1000 * time).toLocaleTimeString('en', {hourCycle: 'h23'}) : 'latest'},
        ...shown.series.map(({label}, i) =>
          ({label, stroke: plot.seriesColor(i), width: 1.5, points: dots(plot.seriesColor(i)), value: legendValue})),
      ],
      legend: {markers: {width: 0, fill: (_, series) => plot.seriesColor(series - 1)}},
      cursor: {
        y: false,
        drag: {setScale: !onZoom},
        ...sync && {sync: {key: sync, filters: {pub: type => type !== 'mousedown' && type !== 'mouseup'}}},
      },
      hooks: {init: [ready], ready: [setRange], draw: [shadePartial, drawEvents], setCursor: [describeEvents], setSelect: [zoom]},
    },
  });

  /** @param {Chart} chart */
  function setRange(chart) {
    if (shown.range) chart.setScale('x', {min: shown.range[0], max: shown.range[1]});
  }

  /** @param {TimeChartData} data */
  function update(data) {
    const [before, after] = [shown, data].map(({series}) => JSON.stringify(series.map(one => one.label)));
    shown = data;
    if (!plot.chart || before !== after) return plot.show(describe);
    plot.chart.setData(columns());
    setRange(plot.chart);
  }

  return {element: plot, update};
}
