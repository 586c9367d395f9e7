// The overview, and the figures and charts that it shares with the page of a node.
import {html, live, note, sideBySide, bytes, duration, number, fewOf, notableNodes} from './kit.js';
import {reportFaults} from './banners.js';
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
  {title: 'Storage', unit: 'without snapshots and hints', format: roundBytes, binary: true,
    lines: named({data_bytes: 'data', commit_log_bytes: 'commit log'})},
  {title: 'Compaction debt', unit: 'data that waits for compaction', format: roundBytes, binary: true,
    lines: byNode('compaction_debt_bytes'), unsummed: hasNodeLines},
];

/** @type {(dataTitle: string) => Figure[]} */
export const nodeFigures = dataTitle => [
  {title: 'Requests per second', series: 'requests', format: number},
  {title: 'Latency, p50', series: 'p50_seconds', format: duration},
  {title: 'Latency, p99', series: 'p99_seconds', format: duration},
  {title: 'Errors per second', series: 'errors', format: number},
  {title: dataTitle, series: 'data_bytes', format: bytes},
];

/** @param {URLSearchParams} parameters */
export function overview(parameters) {
  /** @type {Chart} */
  const balance = {title: 'Requests by node', unit: 'per second', format: number, lines: byNode('requests'), unsummed: hasNodeLines};
  const [figures, picker, notice, charts, events] = graphs(parameters, {
    filter: {}, figures: nodeFigures('Data, all replicas'), firstFigure: nodesUp, charts: nodeCharts.toSpliced(3, 0, balance),
  });
  const health = live('Health checks', 'v1/doctor', 3, async (/** @type {DoctorAnswer} */ answer) => {
    await learnNames();
    if (health.isConnected) reportFaults(answer.findings);
    return findings(answer);
  });
  return [figures, picker, notice, charts, sideBySide(health, events)];
}

/** @param {HistoryAnswer} history */
function nodesUp({nodes}) {
  const up = nodes.filter(node => node.status !== 'no_answer').length;
  const count = html('a', {href: '#nodes', class: up < nodes.length ? 'down' : 'up'}, `${up} of ${nodes.length}`);
  return html('div', {}, html('dt', {}, 'Nodes responding'), html('dd', {}, count));
}

// findings has a line for each finding, which opens to show the fix. A fix keeps its stored names for its commands.
/** @param {DoctorAnswer} answer */
function findings({checks, findings}) {
  if (!findings.length) return html('p', {class: 'up'}, `All ${checks.length} checks pass.`);
  const groups = [...Map.groupBy(findings, f => `${f.severity} ${f.check}`).values()]
    .flatMap(alike => alike.length > notableNodes ? [alike] : alike.map(f => [f]));
  return groups.map(([f, ...others]) => html('details', {class: 'finding'},
    html('summary', {}, html('strong', {class: f.severity}, f.severity), withNames(` ${f.subject} ${f.problem}.`),
      others.length ? ` This check has ${others.length} more findings.` : ''),
    html('p', {}, f.fix),
    others.length ? note(`Also: ${fewOf(others.map(other => withNames(other.subject)))}. nodedb doctor --all lists them all.`) : []));
}
