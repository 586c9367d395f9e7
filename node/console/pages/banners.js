// The banners above every page. One problem gives one banner, so the pages themselves don't repeat that a node is down.
import {ask, Refusal} from './http.js';
import {fewOf, html, nodeLink, note, notableNodes, patch, repeat} from './kit.js';
import {learnNames, withNames} from './names.js';
import {counted} from './query-values.js';

const container = document.getElementById('banners') ?? html('div');
/** @type {RingAnswer | undefined} */
let ring;
/** @type {Finding[]} */
let faults = [];
/** @type {unknown} why this node's last response is missing */
let failure;

/** @type {(severity: string, headline: string, consequence: string, details: Node[]) => HTMLElement} */
const banner = (severity, headline, consequence, details) => html('details', {class: `banner ${severity}`},
  html('summary', {}, html('span', {role: 'status'}, html('strong', {}, headline), ` ${consequence}`)), details);

/** @param {Finding} f */
const sentence = f => withNames(`${f.subject} ${f.problem}.`);

/** @param {RingNode} node */
const troubleOf = node => node.emptied ? 'emptied' : node.state === 'down' ? 'down' : node.state === 'removing' ? ''
  : node.disk_stalled ? 'stalled' : node.unreported ? 'silent' : '';

/** @type {Record<string, {one: string, many: string, advice: string}>} the most urgent first */
const troubles = {
  emptied: {
    one: 'has lost its data', many: 'have lost their data',
    advice: "A node with an empty data directory waits at this address. Restart it with --replace ADDRESS, or with the node's own data.",
  },
  down: {
    one: 'is down', many: 'are down',
    advice: 'Start the node, and it catches up by itself. If it is permanently lost, start a new node with --replace ADDRESS, ' +
      'or run: nodedb remove ADDRESS',
  },
  stalled: {one: 'has a stalled disk', many: 'have a stalled disk', advice: "Check the disk, and the node's log."},
  silent: {one: 'does not respond', many: 'do not respond', advice: 'Check that the node runs, and that this node can reach it.'},
};

// clusterBanner reports the nodes that are in trouble, and the faults that health checks have found.
/** @param {RingAnswer} answer */
function clusterBanner({nodes, fault_tolerance: tolerance}) {
  const groups = Object.entries(troubles)
    .map(([name, words]) => ({...words, addresses: nodes.filter(node => troubleOf(node) === name).map(node => node.address)}))
    .filter(group => group.addresses.length);
  const others = faults.filter(f => f.check !== 'down'); // the ring reports these nodes sooner
  if (!groups.length && !others.length) return [];
  const headlines = groups.map(({addresses: [first, ...rest], one, many}) =>
    rest.length ? `${rest.length + 1} of ${nodes.length} nodes ${many}.` : `Node ${first} ${one}.`);
  const quorum = !tolerance?.down ? '' : tolerance.nodes < 0 ? 'Reads and writes at QUORUM can fail.'
    : 'Reads and writes at QUORUM continue.';
  if (!groups.length) headlines.push(sentence(others[0]));
  const more = others.length - (groups.length ? 0 : 1);
  return banner('fault', headlines.join(' '), `${quorum}${more ? ` The health checks report ${counted(more, 'more fault')}.` : ''}`, [
    ...groups.map(({addresses, advice}) => html('p', {},
      addresses.slice(0, notableNodes).flatMap((address, i) => [i ? ', ' : '', nodeLink(address)]),
      addresses.length > notableNodes ? ` and ${addresses.length - notableNodes} more` : '',
      `: ${addresses.length > 1 ? advice : advice.replaceAll('ADDRESS', addresses[0])}`)),
    ...tolerance?.down ? [html('p', {}, withNames(tolerance.summary))] : [],
    ...nodes.some(node => node.unreported) ? [note('The sizes and rates on all pages count only the nodes that respond.')] : [],
    ...others.slice(0, notableNodes).map(f => html('p', {}, html('strong', {}, sentence(f)), ` ${f.fix}`)),
  ]);
}

/** @param {RingAnswer} answer */
function openBanner({nodes}) {
  const open = nodes.filter(node => node.open).map(node => node.address);
  return open.length ? banner('warning', 'No login is required.', 'Anyone who can reach the nodes can read and change all data.', [
    html('p', {}, `Other machines can reach ${fewOf(open)}. Start the nodes with --ca-key to turn on logins and TLS.`),
  ]) : [];
}

function offlineBanner() {
  const others = ring?.nodes.filter(node => node.host_id !== ring?.self).flatMap(node => node.http_address ?? []) ?? [];
  const links = others.slice(0, notableNodes).flatMap((address, i) =>
    [i ? ', ' : '', html('a', {href: `${location.protocol}//${address}/${location.hash}`}, address)]);
  const refused = failure instanceof Refusal ? [note(failure.message)] : [];
  return banner('fault', refused.length ? 'This node is not ready.' : 'This node does not respond.', 'The page is not up to date.', [
    ...refused, html('p', {}, 'The console keeps trying. ', links.length ? ['Every node has the same console: ', ...links] : []),
  ]);
}

function draw() {
  document.body.classList.toggle('offline', Boolean(failure)); // style.css then hides the error of each card
  patch(container, failure ? [offlineBanner()] : ring ? [clusterBanner(ring), openBanner(ring)].flat() : []);
}

/**
 * Adds the faults of the health checks. Only superusers may run those, so only the page that lists them calls this.
 * @param {Finding[]} findings
 */
export function reportFaults(findings) {
  faults = findings.filter(f => f.severity === 'fault');
  draw();
}

async function refresh() {
  try {
    /** @type {RingAnswer} */
    const answer = await ask('v1/ring');
    if (answer.fault_tolerance?.down) await learnNames();
    [ring, failure] = [answer, undefined];
    const self = answer.nodes.find(node => node.host_id === answer.self);
    const where = document.getElementById('where');
    if (where) patch(where, [html('span', {}, `Cluster ${answer.cluster}${self ? `, node ${self.address}` : ''}`)]);
  } catch (error) {
    failure = error;
  }
  draw();
}

/** Keeps the banners and the cluster's name in the header up to date. */
export function watchCluster() {
  addEventListener('hashchange', () => reportFaults([]));
  addEventListener('unreachable', event => {
    failure = event;
    draw();
  });
  repeat(container, () => Math.min(2 + (ring?.nodes.length ?? 0) / 10, 30), refresh); // the node queries every member
}
