// The running queries and slow statements that this node coordinates, and the sessions that wait for locks.
import {ask} from './http.js';
import {html, table, live, note, clock} from './kit.js';
import {keyspaceName, learnNames, withNames} from './names.js';

export function statements() {
  const section = live('Running queries on this node', 'v1/queries', 1, running);
  const status = html('p', {class: 'quiet', role: 'status'});
  section.onclick = async ({target}) => {
    const query = target instanceof HTMLElement && target.dataset.query;
    if (query) status.textContent = await ask(`v1/queries/${query}/cancel`, {body: {}}).then(() => `Query ${query} was cancelled.`, error => error.message);
  };
  return [status, section, live('Waits for locks in the cluster', 'v1/locks', 2, waits), live('Slow statements on this node', 'v1/slow', 3, slow)];
}

/** @param {number} seconds */
const time = seconds => seconds < 1 ? `${Math.round(1000 * seconds)} ms` : `${seconds.toFixed(1)} s`;
/** @param {Statement} statement */
const text = ({statement}) => html('code', {}, statement);

/** @param {QueriesAnswer} answer */
async function running({queries}) {
  await learnNames();
  if (!queries.length) return [];
  return table('Running queries', ['Query', 'Statement', 'Running for', 'Keyspace or schema', 'Role', 'Client', 'Progress'], queries.map(q => [
    html('button', {'data-query': q.id}, `Cancel ${q.id}`), text(q), time(q.seconds), keyspaceName(q.keyspace || '–'), q.role || '–', q.client,
    [q.progress?.phase, q.progress?.rows_done && `${q.progress.rows_done} rows`, q.progress?.percent && `${q.progress.percent}%`].filter(Boolean).join(', ') || '–']));
}

/** @param {LocksAnswer} answer */
async function waits({waits}) {
  await learnNames();
  if (!waits.length) return [];
  return table('Waits for locks', ['Session', 'Blocked by', 'Lock', 'Mode', 'Waiting for'], waits.map(w => [
    `${w.pid} on ${w.node}`, `${w.blocking_pid} on ${w.blocking_node}${w.blocker_waits ? ', which is ahead in the queue' : ''}`,
    withNames(w.lock), w.mode, time(w.seconds)]));
}

/** @param {SlowAnswer} answer */
async function slow({statements, slow_query_log_timeout}) {
  await learnNames();
  if (!statements.length) return [];
  return [note(`A summary of the last 1,000 executions that took ${slow_query_log_timeout} or longer.`), table('Slow statements', ['Statement', 'Keyspace or schema', 'Count', 'Mean', 'Longest', 'Last run'],
    statements.map(s => [text(s), keyspaceName(s.keyspace || '–'), s.times, time(s.seconds / s.times), time(s.most_seconds), clock(s.last)]))];
}
