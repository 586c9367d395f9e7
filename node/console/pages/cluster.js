// The ring, its nodes, and what is wrong.
import {html, svg, table, live, bytes} from './kit.js';

export const cluster = () => [live('Nodes', 'v1/node', 1, nodes), live('What is wrong', 'v1/doctor', 3, findings)];

/** @param {Member} m */
const place = m => `${m.dc} ${m.rack} ${m.address}`;
/** @param {Member} m */
const gone = m => m.state === 'down' || m.state === 'removing';

// Red is kept for nodes that are gone.
/** @type {(m: Member, i: number) => Attributes} */
const paint = (m, i) => gone(m) ? {class: 'down'} : {color: `oklch(${[.58, .76, .66][i % 3]} .12 ${140 + (110 + i * 105) % 170})`};

/** @param {NodeAnswer} answer */
function nodes({cluster, members}) {
  members.sort((a, b) => place(a).localeCompare(place(b), 'en', {numeric: true}));
  return html('div', {class: 'beside'}, ring(cluster, members), table('Nodes', ['Address', 'State', 'Datacenter', 'Rack', 'Share', 'On disk', 'Hints for it'],
    members.map((m, i) => [
      [svg('svg', {class: 'swatch', viewBox: '-1 -1 2 2', 'aria-hidden': true}, svg('circle', {r: 1, ...paint(m, i)})), m.address],
      html('strong', {class: m.state}, m.state), m.dc, m.rack, `${(100 * m.owns).toFixed(1)}%`, m.load_bytes ? bytes(m.load_bytes) : '–', m.pending_hints,
    ])));
}

/**
 * @param {string} name
 * @param {Member[]} members
 */
function ring(name, members) {
  const ends = members.flatMap((m, owner) => (m.positions ?? []).map(token => ({owner, angle: Math.PI * (token / 2 ** 63 + 1)}))).sort((a, b) => a.angle - b.angle);
  /** @param {number} angle */
  const point = angle => `${80 * Math.sin(angle)} ${-80 * Math.cos(angle)}`;
  const arcs = members.map(() => '');
  ends.forEach(({owner, angle}, i) => {
    const from = i ? ends[i - 1].angle : ends[ends.length - 1].angle - 2 * Math.PI;
    const to = angle - Math.min(.015, (angle - from) / 4);
    arcs[owner] += `M${point(from)}A80 80 0 ${+(to - from > Math.PI)} 1 ${point(to)}`;
  });
  const up = `${members.filter(m => !gone(m)).length} of ${members.length} up`;
  return svg('svg', {class: 'ring', viewBox: '-100 -100 200 200', role: 'img', 'aria-label': `The ring of ${name}: ${up}`},
    members.map((m, i) => svg('path', {d: arcs[i], ...paint(m, i)}, svg('title', {}, m.address))),
    svg('text', {'font-size': 18, 'font-weight': 600}, up), svg('text', {y: 20, 'font-size': 11}, name.slice(0, 20)));
}

/** @param {DoctorAnswer} answer */
function findings({checks, findings}) {
  if (!findings.length) return html('p', {class: 'up'}, `Nothing, by ${checks.length} checks.`);
  return findings.map(f => html('div', {class: `finding ${f.severity}`},
    html('p', {}, html('strong', {}, f.severity), html('span', {}, ` ${f.subject} ${f.problem}.`)), html('p', {class: 'quiet'}, f.fix)));
}
