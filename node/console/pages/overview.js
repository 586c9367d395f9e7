// The overview, and the figures and charts that it shares with the page of a node.
import {html, live, patch, bytes, duration, number, fewOf, notableNodes} from './kit.js';
import {graphs} from './graphs.js';
import {learnNames, withNames} from './names.js';

/** @typedef {import('./graphs.js').Chart} Chart */
/** @typedef {import('./graphs.js').Figure} Figure */

/** @param {number} cores */
const percent = cores => `${number(100 * cores)}%`;
/** @param {number} n */
const roundBytes = n => bytes(n).replace('.0 ', ' ');

/** @type {(labels: Record<string, string>) => Chart['lines']} */
const named = labels => ({series}) => Object.entries(labels).map(([name, label]) => ({label, values: series[name]}));

// withParts draws a total, and each of its parts that occurred in the time range.
/** @type {(total: string) => Chart['lines']} */
const withParts = total => ({series}) => [
  {label: 'all', values: series[total]},
  ...Object.keys(series).filter(name => name.startsWith(`${total}.`))
    .map(name => ({label: name.slice(total.length + 1), values: series[name]})),
];

// byNode draws a line for each node, or their sum where the response has no series of single nodes.
/** @type {(name: string) => Chart['lines']} */
const byNode = name => ({series, nodes}) => nodes.length > 1 && nodes.some(node => node.series)
  ? nodes.map(node => ({label: node.address, values: node.series?.[name]}))
  : [{label: nodes.length > 1 ? 'all nodes' : nodes[0].address, values: series[name]}];

/** @param {HistoryAnswer} history */
const hasNodeLines = ({nodes}) => nodes.some(node => node.series);

/** @type {Chart[]} */
export const nodeCharts = [
  {title: 'Requests', unit: 'per second', format: number, lines: withParts('requests')},
  {title: 'Latency', unit: 'of all requests', format: duration, lines: named({p50_seconds: 'p50', p99_seconds: 'p99'})},
  {title: 'Errors', unit: 'per second', format: number, lines: withParts('errors')},
  {title: 'CPU', unit: '100% is one core', format: percent, lines: byNode('cpu_cores'), unsummed: hasNodeLines},
  {title: 'Memory', unit: 'resident', format: roundBytes, binary: true, lines: byNode('memory_bytes'), unsummed: hasNodeLines},
  {title: 'Disk', unit: 'in use', format: roundBytes, binary: true,
    lines: named({data_bytes: 'data (SSTables)', commit_log_bytes: 'commit log'})},
  {title: 'Compaction debt', unit: 'still to compact', format: roundBytes, binary: true,
    lines: byNode('compaction_debt_bytes'), unsummed: hasNodeLines},
];

/** @type {Figure[]} */
export const nodeFigures = [
  {title: 'Requests per second', series: 'requests', format: number},
  {title: 'Latency, p50', series: 'p50_seconds', format: duration},
  {title: 'Latency, p99', series: 'p99_seconds', format: duration},
  {title: 'Errors per second', series: 'errors', format: number},
  {title: 'Data in SSTables', series: 'data_bytes', format: bytes},
];

/** @param {URLSearchParams} parameters */
export function overview(parameters) {
  /** @type {Chart} */
  const balance = {title: 'Requests by node', unit: 'per second', format: number, lines: byNode('requests'), unsummed: hasNodeLines};
  const faults = html('div', {class: 'notice'});
  return [
    faults,
    ...graphs(parameters, {filter: {}, figures: nodeFigures, firstFigure: nodesUp, charts: nodeCharts.toSpliced(3, 0, balance)}),
    live('Health checks', 'v1/doctor', 3, async (/** @type {DoctorAnswer} */ answer) => {
      await learnNames();
      // A fix keeps its stored names, which its commands require.
      for (const f of answer.findings) [f.subject, f.problem] = [f.subject, f.problem].map(withNames);
      patch(faults, faultBanner(answer));
      return findings(answer);
    }),
  ];
}

/** @param {HistoryAnswer} history */
function nodesUp({nodes}) {
  const up = nodes.filter(node => node.status !== 'no_answer').length;
  const count = html('a', {href: '#nodes', class: up < nodes.length ? 'down' : 'up'}, `${up} of ${nodes.length}`);
  return html('div', {}, html('dt', {}, 'Nodes responding'), html('dd', {}, count));
}

// faultBanner repeats the first fault at the top of the page.
/** @param {DoctorAnswer} answer */
function faultBanner({findings}) {
  const [first, ...others] = findings.filter(f => f.severity === 'fault');
  const more = others.length ? `See Health checks below for ${others.length} more.` : 'See Health checks below.';
  return first ? [html('p', {class: 'fault'}, html('strong', {}, `${first.subject} ${first.problem}.`), ` ${more}`)] : [];
}

/** @param {DoctorAnswer} answer */
function findings({checks, findings}) {
  if (!findings.length) return html('p', {class: 'up'}, `All ${checks.length} checks pass.`);
  const groups = [...Map.groupBy(findings, f => `${f.severity} ${f.check}`).values()]
    .flatMap(alike => alike.length > notableNodes ? [alike] : alike.map(f => [f]));
  return groups.map(([f, ...others]) => html('div', {class: `finding ${f.severity}`},
    html('p', {}, html('strong', {}, f.severity), html('span', {}, ` ${f.subject} ${f.problem}.`)),
    html('p', {class: 'quiet'}, f.fix),
    others.length ? html('p', {class: 'quiet'}, `${others.length} more findings of this check, which nodedb doctor --all lists: `,
      fewOf(others.map(other => other.subject))) : []));
}
