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

/**
 * @param {string} label
 * @param {string[]} heads
 * @param {Children[][]} rows
 */
export function table(label, heads, rows) {
  return html('div', {class: 'scroll', tabindex: 0, role: 'group', 'aria-label': label}, html('table', {},
    html('thead', {}, html('tr', {}, heads.map(head => html('th', {}, head)))),
    html('tbody', {}, rows.map(row => html('tr', {}, row.map(cell => html('td', {}, cell)))))));
}

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${(n / 1024 ** power).toFixed(power ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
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
    throw error.name === 'AbortError' ? error : new Error('This node does not answer. Any other node has the same console.');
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
function patch(parent, wanted) {
  wanted.forEach((next, i) => {
    const now = parent.childNodes[i];
    if (!now) parent.appendChild(next);
    else if (now.cloneNode().isEqualNode(next.cloneNode())) patch(now, [...next.childNodes]);
    else now.replaceWith(next);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

// live is a section that shows a route's answer again and again while it can be seen.
/**
 * @template T
 * @param {string} title
 * @param {string} path
 * @param {number} seconds
 * @param {(answer: T) => Node | Node[]} draw
 */
export function live(title, path, seconds, draw) {
  const body = html('div', {}, note('Loading…'));
  async function refresh() {
    if (!body.isConnected) return;
    try {
      if (!document.hidden) patch(body, [draw(await ask(path))].flat());
    } catch (error) {
      if (error instanceof Error && 'status' in error && error.status === 403) return patch(body, [note('Only superusers see this.')]);
      patch(body, [problem(error)]);
    }
    setTimeout(refresh, 1000 * seconds);
  }
  setTimeout(refresh);
  return html('section', {}, html('h2', {}, title), body);
}
