// What all pages are made of. Text only ever becomes text nodes: nothing here parses HTML.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element[name] = value;
    else element.setAttribute(name, value);
  }
  element.append(...children.flat());
  return element;
}

export const html = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
export const svg = (tag, attributes = {}, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
export const note = text => html('p', {class: 'quiet'}, text);
export const problem = error => html('p', {class: 'fault', role: 'alert'}, error.message);
export const progress = (label, value, max) => [html('progress', {value, max, 'aria-label': label}), `${value} of ${max}`];

export function table(label, heads, rows) {
  return html('div', {class: 'scroll', tabindex: 0, role: 'group', 'aria-label': label}, html('table', {},
    html('thead', {}, html('tr', {}, heads.map(head => html('th', {}, head)))),
    html('tbody', {}, rows.map(row => html('tr', {}, row.map(cell => html('td', {}, cell)))))));
}

export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${(n / 1024 ** power).toFixed(power ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

export const quoted = name => `"${name.replaceAll('"', '""')}"`;

// ask gives a route's answer, or throws its problem.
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
function patch(parent, wanted) {
  wanted.forEach((next, i) => {
    const now = parent.childNodes[i];
    if (!now) parent.append(next);
    else if (now.cloneNode().isEqualNode(next.cloneNode())) patch(now, [...next.childNodes]);
    else now.replaceWith(next);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// live is a section that shows a route's answer again and again while it can be seen.
export function live(title, path, seconds, draw) {
  const body = html('div', {}, note('Loading…'));
  async function refresh() {
    if (!body.isConnected) return;
    try {
      if (!document.hidden) patch(body, [draw(await ask(path))].flat());
    } catch (error) {
      if (error.status === 403) return patch(body, [note('Only superusers see this.')]);
      patch(body, [problem(error)]);
    }
    setTimeout(refresh, 1000 * seconds);
  }
  setTimeout(refresh);
  return html('section', {}, html('h2', {}, title), body);
}
