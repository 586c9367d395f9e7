// Figures, charts and events from /v1/history, under one time range picker.
import {ask} from './http.js';
import {clock, html, note, outdated, patch, repeat, section, duration} from './kit.js';
import {isInternal, isSchema, learnNames, lookUp, objectName} from './names.js';
import {timeChart} from './timechart.js';

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit
 * @property {(value: number) => string} format
 * @property {boolean} [binary]
 * @property {(history: HistoryAnswer) => {label: string, values?: (number | null)[]}[]} lines
 * @property {(history: HistoryAnswer) => boolean} [unsummed] true if each line is one node's, and so is never partial
 *
 * @typedef {{title: string, series: string, format: (value: number) => string}} Figure
 * @typedef {{last: number, to?: number}} Range seconds, and the Unix time at which they end; without it, now
 */

const day = 86400;
const presets = [120, 600, 3600, 6 * 3600, day];
const shortestRange = 20;
let preferred = 600; // the preset that was chosen last, on any page

/**
 * @param {URLSearchParams} parameters of the page's address, which keeps the time range
 * @param {object} content
 * @param {Record<string, string>} content.filter
 * @param {Figure[]} content.figures
 * @param {(history: HistoryAnswer) => Node} [content.firstFigure]
 * @param {Chart[]} content.charts
 */
export function graphs(parameters, {filter, figures, firstFigure, charts}) {
  const page = location.hash.split('?')[0] || '#cluster';
  const summary = html('dl', {class: 'figures'});
  const notice = html('div', {class: 'notice'}, html('p', {class: 'loading'}, 'Loading…'));
  const events = html('div', {class: 'following'});
  let range = rangeOf(parameters);
  let shown = {to: Date.now() / 1000, step: 2};
  let newestRequest = 0;

  /** @param {Range} wanted */
  function choose(wanted) {
    range = wanted;
    parameters.set('last', String(range.last));
    if (range.to) parameters.set('to', String(range.to));
    else parameters.delete('to');
    history.replaceState(null, '', `${page}?${parameters}`);
    picker.mark(range);
    refresh();
  }
  /** @type {(from: number, to: number) => void} */
  const onZoom = (from, to) => choose({last: Math.max(shortestRange, Math.round(to - from)), to: Math.round(to)});
  const picker = rangePicker(choose, () => ({last: range.last, to: range.to ?? shown.to}));
  const plots = charts.map(({title, unit, format, binary}) =>
    timeChart({label: `${title}, ${unit}`, format, binary, onZoom, sync: 'history', height: 170}));

  async function refresh() {
    const request = ++newestRequest;
    const query = new URLSearchParams({...filter, last: `${range.last}s`});
    if (range.to) query.set('to', new Date(1000 * range.to).toISOString());
    /** @type {HistoryAnswer | Error} */
    const answer = await ask(`v1/history?${query}`).then(withUsersEvents).catch(error => error);
    if (request !== newestRequest) return;
    if (answer instanceof Error) return patch(notice, [outdated(answer)]);
    shown = {to: answer.to, step: answer.step_seconds};
    const known = figures.some(f => typeof answer.series[f.series]?.at(-1) === 'number');
    patch(summary, [firstFigure?.(answer) ?? [], known ? figures.map(f => figure(f, answer)) : []].flat());
    patch(events, eventList(answer));
    picker.caption.textContent = `${range.to ? `Until ${clock(1000 * answer.to)}` : 'Live'}, ` +
      `in steps of ${duration(answer.step_seconds)}. Drag across a graph to zoom.`;
    charts.forEach((chart, i) => {
      const data = chartData(chart, answer, range);
      cards[i].hidden = !data.series.some(line => line.values.some(value => value !== null));
      plots[i].update(data);
    });
    const empty = cards.every(card => card.hidden);
    patch(notice, empty ? [note('There are no measurements for this time range.')] : []);
    patch(picker.key, empty ? [] : caveats(answer));
  }

  picker.mark(range);
  repeat(notice, () => Math.min(shown.step, 10), refresh);
  const cards = charts.map(({title, unit}, i) =>
    html('section', {hidden: ''}, html('h2', {}, `${title} `, html('span', {class: 'quiet'}, unit)), plots[i].element));
  return [summary, picker.element, notice, html('div', {class: 'charts'}, cards), section('Events', events)];
}

/**
 * @param {URLSearchParams} parameters
 * @returns {Range}
 */
function rangeOf(parameters) {
  const [last, to] = ['last', 'to'].map(name => Math.round(Number(parameters.get(name))));
  return {last: last >= shortestRange && last <= day ? last : preferred, to: to > 0 && to < 2 ** 36 ? to : undefined};
}

/**
 * @param {(range: Range) => void} choose
 * @param {() => Required<Range>} current
 */
function rangePicker(choose, current) {
  const lengths = presets.map(last => html('button', {onclick: () => choose({last: preferred = last})}, duration(last)));
  /** @param {number} direction */
  function shift(direction) {
    const {last} = current();
    const now = Date.now() / 1000;
    const to = Math.round(Math.max(current().to + direction * last / 2, now - day + last));
    choose({last, to: to < now - 1 ? to : undefined});
  }
  const moves = [
    html('button', {onclick: () => shift(-1)}, 'Earlier'),
    html('button', {onclick: () => shift(1)}, 'Later'),
    html('button', {onclick: () => choose({last: current().last})}, 'Now'),
  ];
  const caption = note(''), key = note('');
  const element = html('div', {class: 'ranges'},
    html('div', {class: 'buttons', role: 'group', 'aria-label': 'Time range'}, lengths),
    html('div', {class: 'buttons', role: 'group', 'aria-label': 'Move the time range'}, moves), caption, key);
  /** @param {Range} range */
  function mark(range) {
    lengths.forEach((button, i) => button.ariaPressed = String(presets[i] === range.last));
    moves[2].ariaPressed = String(!range.to);
  }
  return {element, caption, key, mark};
}

// figure shows a series' value in the last step.
/** @type {(figure: Figure, history: HistoryAnswer) => Node} */
function figure({title, series, format}, history) {
  const value = history.series[series]?.at(-1) ?? null;
  return html('div', {}, html('dt', {}, title), html('dd', {}, value === null ? '–' : format(value)));
}

// caveats says what the graphs lack. The banner names the nodes that don't respond.
/** @param {HistoryAnswer} history */
function caveats({nodes, partial}) {
  if (!partial.includes(true)) return [];
  return [html('span', {}, html('span', {class: 'shade'}),
    nodes.length > 1 ? 'Shaded periods lack some nodes.' : 'Shaded periods lack measurements.')];
}

/** @type {(chart: Chart, history: HistoryAnswer, range: Range) => import('./timechart.js').TimeChartData} */
const chartData = (chart, history, range) => ({
  times: history.times,
  range: [history.to - range.last, history.to],
  series: chart.lines(history).map(({label, values}) => ({label, values: values ?? history.times.map(() => null)})),
  partial: chart.unsummed?.(history) ? undefined : history.partial,
  events: history.events.map(e => ({time: Date.parse(e.time) / 1000, text: describe(e), kind: looks[e.kind]?.color})),
});

/** @type {Record<string, {text: string, color: string, style: string} | undefined>} */
const looks = {
  down: {text: 'went down', color: 'bad', style: 'down'},
  up: {text: 'is up again', color: 'good', style: 'up'},
  start: {text: 'started for the first time', color: 'good', style: 'up'},
  restart: {text: 'restarted', color: 'warn', style: 'warning'},
  join: {text: 'joined the cluster', color: 'good', style: 'up'},
  damage: {text: 'found a damaged file', color: 'bad', style: 'down'},
  healed: {text: 'rebuilt its damaged rows from other replicas', color: 'good', style: 'up'},
  leave: {text: 'left the cluster', color: 'warn', style: 'warning'},
};

// withUsersEvents leaves out the schema changes of internal tables.
/** @param {HistoryAnswer} history */
async function withUsersEvents(history) {
  await learnNames(history.events.filter(e => e.kind === 'schema').map(e => e.subject));
  return {...history, events: history.events.filter(e => e.kind !== 'schema' || !isInternal(e.subject))};
}

/** @param {HistoryEvent} event */
function describe({kind, subject, detail, seen_by}) {
  if (kind === 'schema') {
    const [object, change] = (detail ?? '').split(' ');
    const noun = isSchema(subject) ? 'schema' : lookUp(subject)?.table?.sequence ? 'sequence' : object;
    return `Schema change: ${noun} ${objectName(subject)} ${change}`;
  }
  if (kind === 'datacenter') return `Datacenter ${subject} is ${detail === 'standby' ? 'on standby' : detail}`;
  const witnesses = kind === 'down' ? `, as seen by ${seen_by} ${seen_by === 1 ? 'node' : 'nodes'}` : '';
  return `Node ${subject} ${looks[kind]?.text ?? kind}${witnesses}`;
}

/** @param {HistoryAnswer} history */
function eventList({events}) {
  if (!events.length) return [];
  return [html('ul', {class: 'events', tabindex: 0, 'aria-label': 'Events, the newest first'}, events.toReversed().map(e =>
    html('li', {class: looks[e.kind]?.style ?? 'quiet'}, html('time', {datetime: e.time}, clock(e.time)), html('span', {}, describe(e)))))];
}
