// The address's fragment names the page: #tables, or #query?cql=TEXT.
import {ask, html} from './kit.js';
import {cluster} from './cluster.js';
import {tables, activity} from './data.js';
import {query} from './query.js';

/** @type {Record<string, (address: URLSearchParams) => Node[]>} */
const pages = {'#cluster': cluster, '#tables': tables, '#activity': activity, '#query': query};

function show() {
  const [name, rest] = location.hash.split('?');
  const links = [...document.querySelectorAll('a')].filter(link => link.closest('nav'));
  const current = links.find(link => link.hash === name) ?? links[0];
  for (const link of links) link.ariaCurrent = link === current ? 'page' : null;
  document.title = `${current.text} · nodedb`;
  document.querySelector('main')?.replaceChildren(html('h1', {}, current.text), ...pages[current.hash](new URLSearchParams(rest)));
}

// warnIfOpen names, above every page, the nodes that other machines can use without a login.
async function warnIfOpen() {
  const banner = document.getElementById('open');
  /** @type {{nodes: {address: string, open?: boolean}[]} | undefined} */
  const ring = await ask('v1/ring').catch(() => undefined); // the pages report a node that doesn't answer
  if (!banner || !ring) return;
  const open = ring.nodes.filter(node => node.open).map(node => node.address);
  banner.hidden = open.length === 0;
  banner.textContent = `No login is required: anyone who can reach ${open.join(', ')} can read and change all data. ` +
    'Start the nodes with --secure to turn on logins and TLS.';
}

for (const update of [show, warnIfOpen]) {
  addEventListener('hashchange', update);
  update();
}
