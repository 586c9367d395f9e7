// Where this node's time goes: CPU and waiting by class of work, and by role or job.
import {html, table, live, note, duration} from './kit.js';

export const usage = () => live('CPU use on this node', 'v1/usage', 1, draw);

const ownersPerClass = 5;
/** @type {Record<string, string>} */
const titles = {short: 'Short requests', bulk: 'Scans and bulk work', maintenance: 'Maintenance', control: 'Cluster coordination'};

/** @param {UsageAnswer} answer */
function draw({cores, classes, owners}) {
  if (!classes.length) return [];
  /** @param {WorkUsage} u */
  const figures = u => [
    [html('progress', {value: u.cores, max: cores, 'aria-label': 'Cores in use'}), u.cores.toFixed(2)],
    u.waiting.toFixed(2), duration(u.cpu_seconds), duration(u.wait_seconds)];
  /** @param {WorkUsage} u */
  const name = u => `${u.owner ?? 'clients without a login'}${u.behind ? ' (catching up)' : ''}`;
  // Without logins, all clients are one nameless owner, whose row would repeat the sum.
  const named = owners.filter(u => u.owner || owners.some(other => other.class === u.class && other.owner));
  const rows = classes.flatMap(sum => [
    [html('strong', {}, titles[sum.class]), html('strong', {}, 'all'), ...figures(sum)],
    ...named.filter(u => u.class === sum.class).slice(0, ownersPerClass).map(u => ['', name(u), ...figures(u)])]);
  const heads = ['Kind of work', 'Role or job', `Cores in use, of ${cores}`, 'Tasks waiting', 'CPU since the start', 'Waiting since the start'];
  return [table('CPU use', heads, rows),
    note(`Each kind of work lists its ${ownersPerClass} busiest roles or jobs.`)];
}
