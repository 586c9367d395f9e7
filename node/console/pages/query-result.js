// The result of one statement: its views, its warnings, and the buttons that load the rest or export all of it.
import {html, problem} from './kit.js';
import {withNames} from './names.js';
import {chartView} from './query-chart.js';
import {switcher} from './query-controls.js';
import {csv, download, json} from './query-export.js';
import {Grid} from './query-grid.js';
import {planView} from './query-plan.js';
import {maxRows} from './query-rows.js';
import {codeTokens, wordOf} from './query-text.js';
import {counted, isNumeric, textOf} from './query-values.js';

/** @typedef {import('./query-rows.js').Rows} Rows */
/** @typedef {{element: HTMLElement, update?: () => void}} View */
/** @typedef {(work: (signal: AbortSignal) => Promise<void>) => Promise<void>} Exclusive runs work that Cancel can stop */

// Whoever looks at a chart and edits the query wants to see the chart again.
let prefersChart = false;

/** Opens the next results as charts, until the user chooses the table. */
export function preferChart() {
  prefersChart = true;
}

/**
 * Lists the views that suit a result, the default first.
 * @param {Rows} rows
 * @param {() => void} onSort
 * @returns {Record<string, () => View>}
 */
function viewsOf(rows, onSort) {
  /** @param {number} index */
  const lines = index => rows.loaded.map(row => textOf(row[index]));
  /** @param {string} text */
  const plain = text => ({element: html('pre', {class: 'plain', tabindex: 0}, text)});
  const Table = () => new Grid(rows, onSort);
  const verb = wordOf(codeTokens(rows.cql)[0]);
  const definition = rows.columns.findIndex(({name}) => name === 'create_statement');
  // Text in quotes is a value, and no table's name.
  const plan = () => lines(0).map(line => line.replace(/'[^']*'|[^']+/g, part => (part[0] === "'" ? part : withNames(part))));
  if (verb === 'explain') return {Plan: () => ({element: planView(plan())}), Text: () => plain(plan().join('\n'))};
  if (verb.startsWith('desc') && definition >= 0) return {Text: () => plain(lines(definition).join('\n\n')), Table};
  return rows.loaded.length > 1 && rows.columns.some(isNumeric) ? {Table, Chart: () => chartView(rows)} : {Table};
}

/** @param {Rows} rows */
const warningsOf = rows => [...rows.warnings].map(text => html('p', {class: 'warning'}, `Warning: ${withNames(text)}`));

/**
 * @param {Rows} rows
 * @param {Exclusive} exclusive
 * @param {() => void} onLoaded is called when more rows have arrived
 */
export function resultView(rows, exclusive, onLoaded) {
  if (!rows.columns.length) return html('div', {}, warningsOf(rows));
  const body = html('div'),
    remarks = html('div'),
    progress = html('div', {class: 'quiet', role: 'status'});
  const makers = viewsOf(rows, update);
  /** @type {Record<string, View>} */
  const views = {};
  /** @type {View | undefined} */
  let view;

  function update() {
    view?.update?.();
    remarks.replaceChildren(...warningsOf(rows));
    if (rows.complete) return;
    const partial = `Only the first ${counted(rows.loaded.length, 'row')} are loaded${rows.order ? ' and sorted' : ''}.`;
    const rest =
      rows.loaded.length < maxRows
        ? html('button', {onclick: loadAll}, 'Load all rows')
        : 'Export the result to get all rows.';
    remarks.append(html('p', {class: 'partial'}, `${partial} `, rest));
  }

  /** @param {(signal: AbortSignal) => Promise<string>} work returns what to report */
  const attempt = work =>
    exclusive(async signal => {
      progress.replaceChildren(await work(signal).catch(error => (signal.aborted ? 'Cancelled.' : problem(error))));
    });

  const loadAll = () =>
    attempt(async signal => {
      await rows.load(signal, maxRows, () => body.isConnected && onLoaded()).finally(update);
      return '';
    });

  /** @param {import('./query-export.js').Format} format */
  const save = format =>
    attempt(async signal => {
      const wasComplete = rows.complete;
      /** @param {number} count */
      const onProgress = count => (progress.textContent = `Exporting… ${counted(count, 'row')}`);
      const {count, escaped} = await download(rows, format, signal, onProgress).finally(() => {
        if (wasComplete || !body.isConnected) return;
        onLoaded();
        update();
      });
      const formulas = escaped ? ` Escape formulas put an apostrophe before ${counted(escaped, 'value')}.` : '';
      return `Exported ${counted(count, 'row')}${rows.order && !rows.complete ? ", in the query's order" : ''}.${formulas}`;
    });

  const names = Object.keys(makers);
  const tabs = switcher('View', names, name => {
    if (makers.Chart) prefersChart = name === 'Chart';
    view = views[name] ??= makers[name]();
    body.replaceChildren(view.element);
    update();
  });
  tabs.choose(prefersChart && makers.Chart ? 'Chart' : names[0]);
  const safe = html('input', {type: 'checkbox', checked: ''});
  const exports = html(
    'div',
    {class: 'controls'},
    html('button', {onclick: () => save(csv(safe.checked))}, 'Export CSV'),
    html('button', {onclick: () => save(json)}, 'Export JSON'),
    html(
      'label',
      {class: 'quiet', title: 'In CSV, put an apostrophe before text that a spreadsheet would run as a formula'},
      safe,
      'Escape formulas',
    ),
  );
  return html('div', {}, html('div', {class: 'controls apart'}, tabs.element, exports), remarks, progress, body);
}
