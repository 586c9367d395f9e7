// The result of EXPLAIN as a tree. This relies on the layout of the lines and not on their words: an operator's inputs
// are indented below it, ANALYZE ends each operator with [ROWS ..., TIME ms], and the totals follow without indentation.
import {html, note} from './kit.js';
import {counted} from './query-values.js';

/** @typedef {{text: string, indent: number, rows?: number, ms?: number, inputs: Operator[]}} Operator */

const measured = / \[(\d+) [^[\],]*, ([\d.]+) ms\]$/;

/** @param {string[]} lines */
function parse(lines) {
  /** @type {Operator} */
  const top = {text: '', indent: -1, inputs: []};
  const path = [top];
  for (const line of lines) {
    const [, rows, ms] = line.match(measured) ?? [];
    const indent = line.length - line.trimStart().length;
    const operator = {
      text: line.replace(measured, '').trim(),
      indent,
      inputs: [],
      ...(rows && {rows: Number(rows), ms: Number(ms)}),
    };
    while (path[path.length - 1].indent >= indent) path.pop();
    path[path.length - 1].inputs.push(operator);
    path.push(operator);
  }
  return top.inputs;
}

/**
 * @param {Operator} operator
 * @param {number} totalMs
 * @returns {HTMLElement}
 */
function branch({text, rows, ms, inputs}, totalMs) {
  const [name] = text.split(/\s/, 1);
  const line = html('div', {class: 'operator'}, html('code', {}, html('b', {}, name), text.slice(name.length)));
  if (rows !== undefined && ms !== undefined) {
    const bar = html('span');
    bar.style.width = `${Math.min(100, (100 * ms) / (totalMs || 1))}%`;
    line.append(
      html(
        'span',
        {class: 'measures'},
        html('span', {}, counted(rows, 'row')),
        html('span', {}, `${ms.toFixed(1)} ms`),
        html('span', {class: 'share'}, bar),
      ),
    );
  }
  return html(
    'li',
    {},
    line,
    inputs.length
      ? html(
          'ul',
          {},
          inputs.map(input => branch(input, totalMs)),
        )
      : [],
  );
}

/** @param {string[]} lines */
export function planView(lines) {
  const operators = parse(lines);
  const isTotal = (/** @type {Operator} */ line, /** @type {number} */ i) =>
    i > 0 && line.ms === undefined && !line.inputs.length;
  const totalMs = operators[0]?.ms;
  return html(
    'div',
    {},
    html(
      'ul',
      {class: 'plan', 'aria-label': 'Plan'},
      operators.filter((line, i) => !isTotal(line, i)).map(root => branch(root, totalMs ?? 0)),
    ),
    note(
      totalMs === undefined
        ? 'Analyze runs the query, and adds rows and time to the plan.'
        : "An operator's time includes the time of its inputs.",
    ),
    operators.filter(isTotal).map(({text}) => note(text)),
  );
}
