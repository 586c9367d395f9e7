// The address's fragment names the page: #tables, #table?name=TABLE, or #query?cql=TEXT.
import {html, problem} from './kit.js';
import {watchCluster} from './banners.js';
import {checkLogin, isLoggedIn} from './login.js';
import {overview} from './overview.js';
import {nodes, node} from './cluster.js';
import {tables, oneTable, activity} from './data.js';
import {changes} from './changes.js';
import {learnNames, lookUp, objectName, resolve} from './names.js';
import {query} from './query.js';
import {statistics} from './statements.js';
import {escaped} from './text.js';

// A page about one node or table is under a link of the navigation, and takes its title from a parameter.
/** @type {Map<string, {draw: (address: URLSearchParams, storedTable: string) => Node[], under?: string, titledBy?: string}>} */
const pages = new Map(Object.entries({
  '#cluster': {draw: overview},
  '#nodes': {draw: nodes},
  '#node': {draw: node, under: '#nodes', titledBy: 'address'},
  '#tables': {draw: tables},
  '#table': {draw: oneTable, under: '#tables', titledBy: 'name'},
  '#changes': {draw: changes, under: '#tables', titledBy: 'name'},
  '#statements': {draw: statistics},
  '#activity': {draw: activity},
  '#query': {draw: query},
}));

/** @param {Event} [navigation] */
async function show(navigation) {
  const {hash} = location;
  const [name, ...rest] = hash.split('?');
  const address = new URLSearchParams(rest.join('?'));
  const page = pages.get(name) ?? {draw: overview};
  const named = page.titledBy === 'name' && address.get('name');
  let missing = false;
  if (named && !resolve(named)) {
    missing = await learnNames([named]).then(() => !resolve(named), () => false); // the banner reports a failure
  }
  if (location.hash !== hash || !isLoggedIn()) return;
  const table = named && (resolve(named) ?? named);
  const known = lookUp(table || '');
  if (known?.owner && !known.table) return location.replace(`${name}?${new URLSearchParams({name: objectName(known.owner)})}`);
  const links = [...document.querySelectorAll('a')].filter(link => link.closest('header nav'));
  const current = links.find(link => link.hash === (page.under ?? name)) ?? links[0];
  for (const link of links) link.ariaCurrent = link === current ? 'page' : null;
  const title = table ? objectName(table) : page.titledBy && address.get(page.titledBy) || current.text;
  const heading = html('h1', {tabindex: -1}, title);
  document.title = `${escaped(title)} · nodedb`;
  const restricted = html('p', {class: 'quiet restricted'}, 'This page has further parts that only superusers can see.');
  const parts = missing ? [problem('This table does not exist.')] : page.draw(address, table || '');
  document.querySelector('main')?.replaceChildren(heading, ...parts, restricted);
  if (navigation && document.activeElement === document.body) { // the link that had the focus is gone
    heading.focus();
    scrollTo(0, 0);
  }
}

/**
 * Lets a button act once for a double click, and a held Enter key run a statement once. Headings sort again at each click.
 * @param {MouseEvent | KeyboardEvent} event
 */
function dropRepeat(event) {
  const onButton = event.target instanceof Element && event.target.closest('button:not(th button)');
  const repeats = event instanceof KeyboardEvent
    ? event.repeat && event.key === 'Enter' && (onButton || event.ctrlKey || event.metaKey) : onButton && event.detail > 1;
  if (!repeats) return;
  event.preventDefault();
  event.stopPropagation();
}

addEventListener('click', dropRepeat, {capture: true});
addEventListener('keydown', dropRepeat, {capture: true});
await checkLogin();
watchCluster();
addEventListener('hashchange', show);
show();
