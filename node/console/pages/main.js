// The address's fragment names the page: #tables, or #query?cql=TEXT.
import {html} from './kit.js';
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

addEventListener('hashchange', show);
show();
