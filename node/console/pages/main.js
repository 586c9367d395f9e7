// The address's fragment names the page: #tables, #table?name=KEYSPACE.TABLE, or #query?cql=TEXT.
import {ask, fewOf, html} from './kit.js';
import {overview} from './overview.js';
import {nodes, node} from './cluster.js';
import {tables, oneTable, activity} from './data.js';
import {changes} from './changes.js';
import {learnNames, lookUp, objectName} from './names.js';
import {query} from './query.js';

// A page about one node or table is under a link of the navigation, and takes its title from a parameter.
/** @type {Map<string, {draw: (address: URLSearchParams) => Node[], under?: string, titledBy?: string}>} */
const pages = new Map(Object.entries({
  '#cluster': {draw: overview},
  '#nodes': {draw: nodes},
  '#node': {draw: node, under: '#nodes', titledBy: 'address'},
  '#tables': {draw: tables},
  '#table': {draw: oneTable, under: '#tables', titledBy: 'name'},
  '#changes': {draw: changes, under: '#tables', titledBy: 'name'},
  '#activity': {draw: activity},
  '#query': {draw: query},
}));

/** @param {Event} [navigation] */
async function show(navigation) {
  const {hash} = location;
  const [name, ...rest] = hash.split('?');
  const address = new URLSearchParams(rest.join('?'));
  const page = pages.get(name) ?? {draw: overview};
  const table = page.titledBy === 'name' && address.get('name');
  if (table && !lookUp(table)) {
    await learnNames([table]).catch(() => {}); // the pages report a node that doesn't answer
    if (location.hash !== hash) return;
  }
  const known = lookUp(table || '');
  if (known?.owner && !known.table) return location.replace(`${name}?${new URLSearchParams({name: known.owner})}`);
  const links = [...document.querySelectorAll('a')].filter(link => link.closest('header nav'));
  const current = links.find(link => link.hash === (page.under ?? name)) ?? links[0];
  for (const link of links) link.ariaCurrent = link === current ? 'page' : null;
  const title = table ? objectName(table) : page.titledBy && address.get(page.titledBy) || current.text;
  const heading = html('h1', {tabindex: -1}, title);
  document.title = `${title} · nodedb`;
  document.querySelector('main')?.replaceChildren(heading, ...page.draw(address));
  if (navigation && document.activeElement === document.body) { // the link that had the focus is gone
    heading.focus();
    scrollTo(0, 0);
  }
}

// describeCluster names the cluster in the header, and the nodes that other machines can use without a login.
async function describeCluster() {
  const [where, banner] = ['where', 'open'].map(id => document.getElementById(id));
  /** @type {RingAnswer | undefined} */
  const ring = await ask('v1/ring').catch(() => undefined); // the pages report a node that doesn't answer
  if (!where || !banner || !ring) return;
  const self = ring.nodes.find(node => node.host_id === ring.self);
  where.textContent = self ? `Cluster ${ring.cluster}, connected to ${self.address}` : `Cluster ${ring.cluster}`;
  const open = ring.nodes.filter(node => node.open).map(node => node.address);
  banner.hidden = open.length === 0;
  banner.textContent = `No login is required: anyone who can reach ${fewOf(open)} can read and change all data. ` +
    'Start the nodes with --secure to turn on logins and TLS.';
}

for (const update of [show, describeCluster]) {
  addEventListener('hashchange', update);
  update();
}
