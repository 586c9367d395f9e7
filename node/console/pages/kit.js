// What all pages are made of. Text only ever becomes text nodes: nothing here parses HTML.

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Children[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') Object.assign(element, {[name]: value});
    else element.setAttribute(name, String(value));
  }
  element.append(...children.flat().map(child => child instanceof Node ? child : String(child)));
  return element;
}

/** @type {<K extends keyof HTMLElementTagNameMap>(tag: K, attributes?: Attributes, ...children: Children[]) => HTMLElementTagNameMap[K]} */
export const html = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
/** @type {(tag: keyof SVGElementTagNameMap, attributes?: Attributes, ...children: Children[]) => SVGElement} */
export const svg = (tag, attributes = {}, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
/** @param {string} text */
export const note = text => html('p', {class: 'quiet'}, text);
/** @param {unknown} error */
export const problem = error => html('p', {class: 'fault', role: 'alert'}, error instanceof Error ? error.message : String(error));
/** @type {(label: string, value: number, max: number) => Child[]} */
export const progress = (label, value, max) => [html('progress', {value, max, 'aria-label': label}), `${value} of ${max}`];

// A longer text may wrap anywhere, so that no name pushes the last column out of sight.
const unbrokenCharacters = 16;

/** @param {Children} content */
function tableCell(content) {
  const cell = html('td', {}, content);
  if ((cell.textContent ?? '').length > unbrokenCharacters) cell.className = 'long';
  return cell;
}

/**
 * @param {string} label
 * @param {string[]} heads
 * @param {Children[][]} rows
 */
export function table(label, heads, rows) {
  return html('div', {class: 'scroll', tabindex: 0, role: 'group', 'aria-label': label}, html('table', {},
    html('thead', {}, html('tr', {}, heads.map(head => html('th', {}, head)))),
    html('tbody', {}, rows.map(row => html('tr', {}, row.map(tableCell))))));
}

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${(n / 1024 ** power).toFixed(power ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

// facts is a list of names with their values.
/** @param {[string, Children][]} pairs */
export const facts = pairs => html('dl', {class: 'facts'},
  pairs.map(([name, value]) => html('div', {}, html('dt', {}, name), html('dd', {}, value))));

/** @type {(page: string, parameters: Record<string, string>, text: string) => HTMLElement} */
export const link = (page, parameters, text) => html('a', {href: `#${page}?${new URLSearchParams(parameters)}`}, text);
/** @param {string} address */
export const nodeLink = address => link('node', {address}, address);

// notableNodes is how many nodes a summary lists.
export const notableNodes = 10;
/** @param {string[]} names */
export const fewOf = names => names.slice(0, 10).join(', ') + (names.length > 10 ? ` and ${names.length - 10} more` : '');

// partial marks a sum that lacks a part.
export const partial = (text = 'partial') => html('span', {class: 'tag'}, text);

const threeDigits = new Intl.NumberFormat('en', {maximumSignificantDigits: 3});
/** @param {number} n */
export const number = n => n < 1000 ? threeDigits.format(n) : Math.round(n).toLocaleString('en');

/** @param {number} seconds */
export function duration(seconds) {
  /** @type {[number, string][]} */
  const units = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's'], [1e-3, 'ms'], [1e-6, 'µs']];
  const [size, unit] = units.find(([size]) => seconds >= size) ?? [1, 's'];
  return `${size > 1 ? +(seconds / size).toFixed(1) : number(seconds / size)} ${unit}`;
}

/** @param {string} name */
export const quoted = name => `"${name.replaceAll('"', '""')}"`;

// ask gives a route's answer, or throws its problem.
/**
 * @template T
 * @param {string} path
 * @param {{signal?: AbortSignal, body?: object, reviver?: Reviver}} [options]
 * @returns {Promise<T>}
 */
export async function ask(path, {signal = AbortSignal.timeout(15000), body, reviver} = {}) {
  const post = body && {method: 'POST', headers: {'Content-Type': 'application/json'}, body: JSON.stringify(body)};
  const answer = await fetch(location.origin + location.pathname + path, {signal, ...post}).catch(error => {
    throw error.name === 'AbortError' ? error : new Error('This node does not respond. Open the console of another node.');
  });
  const value = JSON.parse(await answer.text(), reviver);
  if (!answer.ok) throw Object.assign(new Error(value.detail), {status: answer.status});
  return value;
}

// patch changes only what differs, so that focus, selection and scrolling stay. It doesn't carry handlers over.
/**
 * @param {Node} parent
 * @param {Node[]} wanted
 */
export function patch(parent, wanted) {
  wanted.forEach((next, i) => {
    const now = parent.childNodes[i];
    if (!now) parent.appendChild(next);
    else if (now.cloneNode().isEqualNode(next.cloneNode())) patch(now, [...next.childNodes]);
    else now.replaceWith(next);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

// repeat calls work every few seconds, while an element is on a page that can be seen.
/**
 * @param {Element} element
 * @param {() => number} seconds
 * @param {() => Promise<unknown>} work
 */
export function repeat(element, seconds, work) {
  async function next() {
    if (!element.isConnected) return;
    if (!document.hidden) await work();
    setTimeout(next, document.hidden ? 1000 : 1000 * seconds());
  }
  setTimeout(next);
}

// section is a card with a heading.
/** @type {(title: string, ...children: Children[]) => HTMLElement} */
export const section = (title, ...children) => html('section', {}, html('h2', {}, title), ...children);

// following is an element that shows a route's current response.
/**
 * @template T
 * @param {string} path
 * @param {number | (() => number)} seconds
 * @param {(answer: T) => Drawn} draw
 */
export function following(path, seconds, draw) {
  const body = html('div', {}, note('Loading…'));
  repeat(body, () => typeof seconds === 'number' ? seconds : seconds(), async () => {
    try {
      patch(body, [await draw(await ask(path))].flat());
    } catch (error) {
      const forbidden = error instanceof Error && 'status' in error && error.status === 403;
      patch(body, [forbidden ? note('Only superusers can see this.') : problem(error)]);
      if (forbidden) seconds = 3600;
    }
  });
  return body;
}

// live is a section that shows a route's current response.
/** @type {<T>(title: string, path: string, seconds: number, draw: (answer: T) => Drawn) => HTMLElement} */
export const live = (title, path, seconds, draw) => section(title, following(path, seconds, draw));
