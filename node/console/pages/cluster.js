// The nodes by datacenter and rack, and the page of one node.
import {
  html, svg, section, following, live, sideBySide, note, facts, table, compactTable, bytes, duration, link, nodeLink,
  fewOf, notableNodes,
} from './kit.js';
import {byOwner, ownerLink, sizeHeads, sizes, summed} from './data.js';
import {isSchema, keyspaceName, learnNames, withNames} from './names.js';
import {graphs} from './graphs.js';
import {nodeCharts, nodeFigures} from './overview.js';

// A cluster of more nodes is shown as a summary, and is queried less often.
const listedNodes = 20;

/** @param {URLSearchParams} parameters */
export function nodes(parameters) {
  let large = false;
  return [
    following('v1/node', () => large ? 5 : 1, (/** @type {NodeAnswer} */ answer) => {
      large = answer.members.length > listedNodes;
      return datacenters(answer, large, parameters.has('all'));
    }),
    live('If a rack or datacenter is lost', 'v1/doctor', 10, exposures),
  ];
}

/** @param {URLSearchParams} parameters */
export function node(parameters) {
  const address = parameters.get('address') ?? '';
  if (!address) return nodes(parameters);
  const [figures, picker, notice, charts, events] =
    graphs(parameters, {filter: {node: address}, figures: nodeFigures('Data'), charts: nodeCharts});
  return [
    live('Status', 'v1/node', 2, (/** @type {NodeAnswer} */ answer) => status(address, answer)),
    figures, picker, notice, charts,
    sideBySide(live('Tables on this node', 'v1/tables', 10, (/** @type {TablesAnswer} */ answer) => tablesOn(address, answer)), events),
  ];
}

/** @param {Member} m */
const place = m => `${m.dc} ${m.rack} ${m.address}`;
/** @param {{state: string}} m */
const gone = m => m.state === 'down' || m.state === 'removing';
/** @param {Member} m */
const state = m => m.disk_stalled
  ? html('strong', {class: `state ${m.unhealthy ? 'fault' : 'warning'}`}, `${m.state}, disk stalled`)
  : html('strong', {class: `state ${m.state}`}, m.state);
/** @param {Member} m */
const ownership = m => `${(100 * m.owns).toFixed(1)}%`;
/** @param {Member} m */
const release = m => m.release ?? 'unknown';
/** @param {Member} m */
const reportedData = m => m.unreported ? '–' : bytes(m.data_bytes);

// load lists what a node stores, as far as it has reported that, and the hints that other nodes keep for it.
/** @type {(m: Member) => [string, Children][]} */
const load = m => [
  ['Data', reportedData(m)], ['Commit log', m.unreported ? '–' : bytes(m.commit_log_bytes)],
  ['Pending hints', html('span', {title: 'Writes that the node has missed, and that other nodes keep for it'}, m.pending_hints.toLocaleString('en'))],
];

/**
 * Red is kept for nodes that are gone.
 * @param {Member} m
 * @param {number} i
 * @returns {Attributes}
 */
const paint = (m, i) => gone(m) ? {class: 'down'} : {color: `oklch(${[.58, .76, .66][i % 3]} .12 ${140 + (110 + i * 105) % 170})`};

/**
 * @param {NodeAnswer} answer
 * @param {boolean} large
 * @param {boolean} listAll
 */
function datacenters({members, datacenters = [], broken_links: broken = [], fault_tolerance: tolerance}, large, listAll) {
  members.sort((a, b) => place(a).localeCompare(place(b), 'en', {numeric: true}));
  const sections = [...Map.groupBy(members, m => m.dc)].map(([dc, all]) => {
    const racks = [...Map.groupBy(all, m => m.rack)].map(([rack, some]) =>
      html('div', {class: 'rack'}, html('h3', {}, `Rack: ${rack}`),
        large ? rackSummary(some) : some.map(m => card(m, members.indexOf(m)))));
    const size = bytes(all.reduce((sum, m) => sum + m.data_bytes, 0));
    const summary = note(`${all.filter(m => !gone(m)).length} of ${all.length} nodes up, ${size} of data`);
    const status = datacenters.find(d => d.name === dc)?.status ?? 'active';
    if (datacenters.length > 1) summary.prepend(html('strong', {class: `state ${status}`}, status), ' ');
    return section(`Datacenter: ${dc}`, summary, statusNotes[status] ? note(statusNotes[status]) : [], html('div', {class: 'racks'}, racks));
  });
  const legend = note(large ? 'Red arcs are the token ranges of nodes that are down.'
    : 'Each arc is a token range, in the color of the node that owns it.');
  const margin = tolerance ? section('Fault tolerance', html('p', {}, withNames(tolerance.summary))) : [];
  return html('div', {class: 'split'},
    html('div', {}, margin, large ? nodeList(members, listAll) : [], brokenLinks(broken), sections, distances(datacenters)),
    section('Token ring', ring(members, large), legend));
}

// urgency is above 0 for a node that needs attention, as in nodedb status.
/** @param {Member} m */
const urgency = m => 1 + [
  m.pending_hints > 0, m.state !== 'up', m.state === 'down', m.disk_stalled || m.unreported && m.state === 'up',
].findLastIndex(Boolean);

/** @type {(members: Member[], listAll: boolean) => HTMLElement} */
function nodeList(members, listAll) {
  const sorted = members.toSorted((a, b) => urgency(b) - urgency(a));
  const notable = sorted.filter(urgency);
  const rows = (listAll ? sorted : notable.slice(0, notableNodes)).map(m => [
    nodeLink(m.address), state(m), release(m), `${m.dc}, ${m.rack}`, ownership(m), reportedData(m),
    m.pending_hints.toLocaleString('en'),
  ]);
  const other = listAll ? link('nodes', {}, 'List only the nodes that need attention')
    : link('nodes', {all: 'true'}, `List all ${members.length} nodes`);
  return section(listAll ? 'All nodes' : `Nodes that need attention: ${notable.length} of ${members.length}`,
    rows.length ? table('Nodes', ['Node', 'State', 'Release', 'Rack', 'Ownership', 'Data', 'Pending hints'], rows) : [],
    html('p', {}, other));
}

// rackSummary has a rack's totals, and a tile for each node.
/** @param {Member[]} members */
function rackSummary(members) {
  const sizes = members.map(m => m.data_bytes);
  const tiles = members.map(m => {
    const [look, sign] = gone(m) ? ['down', '×'] : urgency(m) ? ['warning', '!'] : ['up', ''];
    const title = `${m.address}: ${state(m).textContent}`;
    return Object.assign(link('node', {address: m.address}, sign), {className: look, title, ariaLabel: title});
  });
  return html('div', {class: 'node'}, facts([
    ['Nodes up', `${members.filter(m => !gone(m)).length} of ${members.length}`],
    ['Release', [...new Set(members.map(release))].join(', ')],
    ['Data', bytes(sizes.reduce((sum, size) => sum + size))],
    ['Largest node', bytes(Math.max(...sizes))],
  ]), html('div', {class: 'tiles'}, tiles));
}

/** @type {Record<string, string>} */
const statusNotes = {
  withdrawing: 'A failover is taking this datacenter out of quorums. The other datacenters first synchronize their replicas.',
  standby: 'After a failover, quorums leave out this datacenter. It still serves local consistency levels, and catches up when it returns.',
  returning: 'This datacenter is catching up after a failover, so its local reads may be stale.',
};

/** @param {Datacenter[]} datacenters */
function distances(datacenters) {
  const rows = datacenters.flatMap(from => (from.links ?? []).map(l =>
    [from.name, l.to, l.round_trip_seconds ? duration(l.round_trip_seconds) : 'unknown', l.lag_seconds ? duration(l.lag_seconds) : 'none']));
  return rows.length ? [section('Between datacenters', table('Delay and lag', ['From', 'To', 'Round trip', 'Lag'], rows),
    note('Lag is the age of the oldest write that is waiting as a hint.'))] : [];
}

/** @param {BrokenLink[]} links */
function brokenLinks(links) {
  const lines = [...Map.groupBy(links, l => l.from)].map(([from, some]) =>
    html('p', {class: 'warning'}, `${from} cannot reach ${fewOf(some.map(l => l.to))}.`));
  const more = lines.splice(notableNodes).length;
  if (more) lines.push(note(`${more} more nodes have broken links.`));
  return lines.length ? [section('Broken links', lines, note('These nodes are up. Check the firewall, the route and the MTU between them.'))] : [];
}

/** @type {Record<string, [string, string]>} */
const failovers = {
  not_needed: ['', 'not needed'], lossless: ['', 'loses no writes'], may_lose: ['warning', 'may lose writes'],
  impossible: ['warning', 'cannot restore service'],
};

/** @type {(noun: string, names: string[]) => string} */
const anyOf = (noun, names) => names.length > 1 ? `one of the ${noun}s ${fewOf(names)}` : `${noun} ${names[0]}`;

/** @param {Outage} o */
function outageRow({datacenters, racks, levels = [], writes, schema_changes: schema, failover}) {
  /** @param {boolean} stops */
  const verdict = stops => html('span', {class: stops ? 'warning' : ''}, stops ? 'fail' : 'continue');
  const [color, outcome] = failovers[failover ?? ''] ?? [];
  return [
    datacenters ? anyOf('datacenter', datacenters) : anyOf('rack', racks ?? []), levels.join(', ') || 'none',
    verdict(writes), verdict(schema), color === undefined ? '–' : html('span', {class: color}, outcome ?? ''),
  ];
}

/** @param {DoctorAnswer} answer */
async function exposures({exposures = []}) {
  await learnNames(exposures.flatMap(e => e.keyspaces));
  const heads = ['What is lost', 'Consistency levels that fail', 'SQL, DynamoDB and S3 writes', 'Schema changes', 'Failover'];
  return exposures.flatMap(({keyspaces, outages}) => {
    const title = [...Map.groupBy(keyspaces, name => isSchema(name) ? 'schema' : 'keyspace')]
      .map(([noun, some]) => `${noun}${some.length > 1 ? 's' : ''} ${fewOf(some.map(keyspaceName))}`).join(', and for ');
    return [html('h3', {class: 'group'}, `For ${title}`), compactTable(title, heads, outages.map(outageRow))];
  });
}

/** @type {(m: Member, i: number) => HTMLElement} */
const card = (m, i) => html('div', {class: gone(m) ? 'node gone' : 'node'},
  html('p', {}, svg('svg', {class: 'swatch', viewBox: '-1 -1 2 2', 'aria-hidden': true}, svg('circle', {r: 1, ...paint(m, i)})),
    nodeLink(m.address), state(m)),
  facts([['Release', release(m)], ['Ownership', ownership(m)], ...load(m)]));

/** @type {(members: Member[], large: boolean) => SVGElement} */
function ring(members, large) {
  const ends = members.flatMap((m, owner) => (m.positions ?? []).map(token => ({owner, angle: Math.PI * (token / 2 ** 63 + 1)}))).sort((a, b) => a.angle - b.angle);
  /** @param {number} angle */
  const point = angle => `${80 * Math.sin(angle)} ${-80 * Math.cos(angle)}`;
  const arcs = members.map(() => '');
  ends.forEach(({owner, angle}, i) => {
    const from = i ? ends[i - 1].angle : ends[ends.length - 1].angle - 2 * Math.PI;
    const to = large ? angle : angle - Math.min(.015, (angle - from) / 4);
    arcs[owner] += `M${point(from)}A80 80 0 ${+(to - from > Math.PI)} 1 ${point(to)}`;
  });
  const up = `${members.filter(m => !gone(m)).length} of ${members.length} up`;
  return svg('svg', {class: 'ring', viewBox: '-100 -100 200 200', role: 'img', 'aria-label': `The token ring: ${up}`},
    members.map((m, i) => svg('path', {d: arcs[i], ...paint(m, large ? 1 : i)}, svg('title', {}, m.address))),
    svg('text', {y: 6, 'font-size': large ? 15 : 18, 'font-weight': 600}, up));
}

/**
 * @param {string} address
 * @param {NodeAnswer} answer
 */
function status(address, {members}) {
  const m = members.find(m => m.address === address);
  if (!m) return note('This node is not a member of the cluster.');
  return facts([
    ['State', state(m)], ['Release', release(m)], ['Datacenter', m.dc], ['Rack', m.rack], ['Ownership', `${ownership(m)}, ${m.tokens} tokens`],
    ...load(m), ['CQL address', m.cql_address ?? 'unknown'],
    ['HTTP address', m.http_address ?? 'unknown'], ['Host ID', m.host_id],
  ]);
}

/**
 * @param {string} address
 * @param {TablesAnswer} answer
 */
async function tablesOn(address, {tables}) {
  const rows = [...await byOwner(tables)].flatMap(([name, parts]) =>
    summed(parts).filter(n => n.address === address).map(n => [ownerLink(name), ...sizes([n])]));
  return rows.length ? compactTable('Table sizes', ['Table', ...sizeHeads], rows) : [];
}
