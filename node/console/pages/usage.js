// Where this node's time goes: CPU and waiting by class of work, and by role or job.
import {html, table, live, note, duration} from './kit.js';

export const usage = () => live('CPU and waiting on this node', 'v1/usage', 1, draw);

const ownersPerClass = 5;
/** @type {Record<string, string>} */
const titles = {short: 'Short requests', bulk: 'Scans and bulk work', maintenance: 'Maintenance', control: 'Control'};

/** @param {UsageAnswer} answer */
function draw({cores, classes, owners}) {
  if (!classes.length) return note('This node has not run any work yet.');
  /** @param {WorkUsage} u */
  const figures = u => [
    [html('progress', {value: u.cores, max: cores, 'aria-label': 'Cores in use'}), u.cores.toFixed(2)],
    u.waiting.toFixed(2), duration(u.cpu_seconds), duration(u.wait_seconds)];
  /** @param {WorkUsage} u */
  const name = u => `${u.owner ?? '(no login)'}${u.behind ? ' (behind)' : ''}`;
  const rows = classes.flatMap(sum => [
    [html('strong', {}, titles[sum.class]), html('strong', {}, 'all'), ...figures(sum)],
    ...owners.filter(u => u.class === sum.class).slice(0, ownersPerClass).map(u => ['', name(u), ...figures(u)])]);
  const heads = ['Class', 'Role or job', `Cores in use, of ${cores}`, 'Tasks waiting', 'Total CPU', 'Total wait'];
  return [table('CPU and waiting', heads, rows),
    note(`Means over a second, and totals since the node started, with the ${ownersPerClass} busiest of each class.`)];
}
