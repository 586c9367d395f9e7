// The cluster's statements: their statistics, those that run or were slow, and the sessions that wait for locks.
import {ask} from './http.js';
import {html, table, compactTable, live, link, nodeLink, note, clock, duration, number, fewOf} from './kit.js';
import {keyspaceName, learnNames, withNames} from './names.js';

const shownStatements = 100;
/** The orders of /v1/statements, with their names. The first is the default. */
const orders = {time: 'Total time', calls: 'Calls', errors: 'Errors', p99: 'p99 time', rows: 'Rows read'};

/** @param {URLSearchParams} parameters */
export function statistics(parameters) {
  const sort = Object.keys(orders).find(order => order === parameters.get('sort')) ?? 'time';
  const choices = Object.entries(orders).map(([order, name]) =>
    Object.assign(link('statements', {sort: order}, name), {ariaCurrent: order === sort ? 'true' : null}));
  return [
    html('nav', {class: 'orders', 'aria-label': 'Order'}, html('span', {class: 'quiet'}, 'Sort by'), choices),
    live('Statements of all nodes', `v1/statements?sort=${sort}&top=${shownStatements}`, 3, costs),
    ...runningQueries(), // they come and go, so above the statistics they would move them
  ];
}

export const statements = () =>
  [...runningQueries(), live('Waits for locks', 'v1/locks', 2, waits), live('Slow statements', 'v1/slow', 3, slow)];

function runningQueries() {
  const section = live('Running queries', 'v1/queries', 1, running);
  const status = html('p', {class: 'quiet', role: 'status'});
  section.onclick = async ({target}) => {
    const query = target instanceof HTMLElement && target.dataset.query;
    if (!query) return;
    status.textContent = await ask(`v1/queries/${query}/cancel`, {body: {}}).then(() => `Query ${query} was cancelled.`, error => error.message);
  };
  return [status, section];
}

/** @param {number} seconds */
const time = seconds => seconds < 1 ? `${Math.round(1000 * seconds)} ms` : `${seconds.toFixed(1)} s`;

/**
 * Shows a statement above its keyspace and its role.
 * @param {Statement} statement
 * @param {Child[]} marks
 */
function text({statement, keyspace, role}, ...marks) {
  const place = [keyspace && `in ${keyspaceName(keyspace)}`, role && `as ${role}`].filter(Boolean).join(', ');
  return html('div', {class: 'statement'}, html('code', {}, statement), marks, html('small', {class: 'quiet'}, place));
}

// silent names the nodes that a list lacks, given as "ADDRESS: REASON".
/** @type {(unheard: string[]) => Node[]} */
const silent = unheard => unheard.length
  ? [html('p', {class: 'warning'}, `This list lacks the nodes that did not answer: ${fewOf(unheard.map(node => node.replace(/: ([^]*)/, ' ($1)')))}.`)] : [];

/** @param {StatementsAnswer} answer */
async function costs({statements, unheard}) {
  await learnNames();
  if (!statements.length) return [note('No statement has run yet.'), ...silent(unheard)];
  /** @type {(look: string, word: string) => HTMLElement} */
  const mark = (look, word) => html('strong', {class: `state ${look}`}, word);
  const rows = statements.map(s => [
    text(s, ...s.scans ? [mark('warning', 'scans')] : [], ...s.running ? [mark('active', `${s.running} running`)] : []),
    duration(s.seconds), number(s.calls), number(s.errors), s.p99_seconds ? duration(s.p99_seconds) : '–', number(s.rows_read), number(s.rows_returned),
  ]);
  return [
    table('Statements', ['Statement', ...Object.values(orders), 'Rows returned'], rows), ...silent(unheard),
    note('Values are shown as ?. Each node counts since its start, or since nodedb statements --reset.' +
      (statements.length < shownStatements ? '' : ` The first ${shownStatements} statements are listed.`)),
  ];
}

/** @param {QueriesAnswer} answer */
async function running({queries, unheard}) {
  await learnNames();
  if (!queries.length) return silent(unheard);
  const rows = queries.map(q => [
    html('button', {'data-query': q.id, 'aria-label': `Cancel ${q.id}`}, 'Cancel'), text(q), time(q.seconds), nodeLink(q.node), q.client,
    [q.progress?.phase, q.progress?.rows_done && `${number(q.progress.rows_done)} rows`, q.progress?.percent && `${q.progress.percent}%`]
      .filter(Boolean).join(', ') || '–',
  ]);
  return [compactTable('Running queries', ['Query', 'Statement', 'Running for', 'Node', 'Client', 'Progress'], rows), ...silent(unheard)];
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
async function slow({statements, slow_query_log_timeout, unheard}) {
  await learnNames();
  if (!statements.length) return silent(unheard);
  return [
    table('Slow statements', ['Statement', 'Count', 'Mean', 'Longest', 'Last run'],
      statements.map(s => [text(s), s.times, time(s.seconds / s.times), time(s.most_seconds), clock(s.last)])),
    ...silent(unheard), note(`These executions took ${slow_query_log_timeout} or longer.`),
  ];
}
