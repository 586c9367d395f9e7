// The list of tables, the page of one table, and the activity page.
import {
  html, table, live, note, facts, link, nodeLink, partial, bytes, duration, number, progress, quoted, fewOf, notableNodes,
} from './kit.js';
import {graphs} from './graphs.js';
import {statements} from './statements.js';
import {usage} from './usage.js';

export const tables = () => [
  live('Size, summed over all replicas', 'v1/tables', 5, space), live('Kinds and options', 'v1/schema', 10, kindsOfTables),
];
export const activity = () => [
  ...statements(), usage(), live('Hot partitions', 'v1/hot', 2, hot), live('Streaming', 'v1/ring', 1, streaming),
  live('Repair', 'v1/repair', 5, repair), live('Background jobs on this node', 'v1/jobs', 2, jobs),
];

/** @param {URLSearchParams} parameters */
export function oneTable(parameters) {
  const name = parameters.get('name') ?? '';
  if (!name) return tables();
  /** @type {(series: string, title: string) => import('./graphs.js').Chart} */
  const rate = (series, title) =>
    ({title, unit: 'per second', format: number, lines: history => [{label: series, values: history.series[series]}]});
  const [figures, picker, notice, charts, events] = graphs(parameters, {
    filter: {table: name},
    figures: [
      {title: 'Reads per second', series: 'reads', format: number},
      {title: 'Writes per second', series: 'writes', format: number},
    ],
    charts: [rate('reads', 'Reads'), rate('writes', 'Writes')],
  });
  return [
    figures, picker, notice, charts,
    live('Size by node', 'v1/tables', 5, (/** @type {TablesAnswer} */ answer) => spaceByNode(name, answer)),
    ...isHidden(name) ? [] :
      [live('Partitions and tombstones on this node', `v1/node/tables?${new URLSearchParams({table: name})}`, 30, partitions)],
    live('Spans', 'v1/ring-plan', 10, (/** @type {SpansAnswer} */ answer) => spansOf(name, answer)),
    live('Repair', 'v1/repair', 10, (/** @type {RepairAnswer} */ answer) => repairOf(name, answer)),
    live('Schema', 'v1/schema', 10, (/** @type {DefinitionsAnswer} */ answer) => definition(name, answer)),
    events,
  ];
}

/** @param {TableName} t */
const nameOf = t => `${t.keyspace}.${t.table}`;
// A hidden table holds an index, a foreign key or a change log. No statement can name it.
/** @param {string} name */
const isHidden = name => name.includes('$');
/** @param {TableName} t */
export const tableLink = t => link('table', {name: nameOf(t)}, nameOf(t));
/** @type {(keyspace: string, name: string, text: string, columns?: string) => HTMLElement} */
const browse = (keyspace, name, text, columns = '*') =>
  link('query', {cql: `SELECT ${columns} FROM ${quoted(keyspace)}.${quoted(name)} LIMIT 100`}, text);
/** @type {(now: string, then: string) => string} */
const ago = (now, then) => `${duration(Math.max(1, Math.round((Date.parse(now) - Date.parse(then)) / 1000)))} ago`;
/** @type {(what: string, nodes?: string[]) => Node[]} */
const lacking = (what, nodes) => (nodes && nodes.length > notableNodes ? [fewOf(nodes)] : nodes ?? [])
  .map(why => html('p', {class: 'warning'}, `${what} ${why}`));

export const sizeHeads = ['SSTables', 'Live data', 'Tombstones and expired rows'];
const sizeNote = 'Recent writes are in memtables, and not yet in SSTables. ' +
  'Live data and tombstones are estimates, before compression.';

// sizes returns the cells under sizeHeads, summed over nodes.
/**
 * @param {NodeSpace[]} nodes
 * @param {string[]} [unreported] the nodes that are missing from the list
 */
export function sizes(nodes, unreported = []) {
  const expected = nodes.length + unreported.length;
  /** @type {(some: NodeSpace[], measure: SpaceMeasure) => Children} */
  function sum(some, measure) {
    if (!some.length) return 'not measured yet';
    const total = bytes(some.reduce((all, node) => all + node[measure], 0));
    return some.length < expected ? [`≥ ${total}`, partial(`${some.length} of ${expected} nodes`)] : total;
  }
  const measured = nodes.filter(node => node.counted);
  return [sum(nodes, 'disk_bytes'), sum(measured, 'live_bytes'), sum(measured, 'waiting_bytes')];
}

// measuredAt is the age of the oldest measurement in a sum.
/** @type {(now: string, nodes?: NodeSpace[]) => string} */
function measuredAt(now, nodes = []) {
  const [oldest] = nodes.flatMap(node => node.counted || []).sort();
  return oldest ? ago(now, oldest) : '–';
}

/** @param {TablesAnswer} answer */
function space({now, tables, held_by}) {
  if (!tables.length) return note('There are no tables yet. Create one on the Query page.');
  const rows = tables.map(t => [
    tableLink(t), ...sizes(t.nodes ?? [], t.unreported), measuredAt(now, t.nodes), t.waits_for || '–',
    isHidden(t.table) ? '–' : browse(t.keyspace, t.table, 'Browse'),
  ]);
  return [
    table('Tables', ['Table', ...sizeHeads, 'Measured', 'Tombstone purge waits for', 'Rows'], rows), note(sizeNote),
    ...lacking('Tombstone purge waits for', held_by),
  ];
}

/** @param {TableDefinition} t */
const optionsOf = t => t.options ? html('code', {}, t.options.join(' AND ')) : 'the defaults';

/** @param {DefinitionsAnswer} answer */
function kindsOfTables({keyspaces}) {
  const rows = keyspaces.flatMap(k => k.tables.map(t => [`${k.name}.${t.name}`, t.kind, optionsOf(t)]));
  if (!rows.length) return note('There are no tables yet.');
  return [table('Kinds and options', ['Table', 'Kind', 'Options'], rows), note('HELP KINDS in nodedb shell explains each kind.')];
}

/**
 * @param {string} name
 * @param {TablesAnswer} answer
 */
function spaceByNode(name, {now, tables}) {
  const {nodes, unreported} = tables.find(t => nameOf(t) === name) ?? {};
  if (!nodes) return note('No node reports a size for this table.');
  nodes.sort((a, b) => a.address.localeCompare(b.address, 'en', {numeric: true}));
  const rows = nodes.map(n => [nodeLink(n.address), ...sizes([n]), measuredAt(now, [n])]);
  rows.push(['All replicas', ...sizes(nodes, unreported), measuredAt(now, nodes)]);
  return [table('Size by node', ['Node', ...sizeHeads, 'Measured'], rows), note(sizeNote), ...lacking('No response from', unreported)];
}

/** @param {TableStatsAnswer} answer */
function partitions({tables: [t]}) {
  const {reads, p50, p99, max} = t.tombstones_per_read;
  const summary = facts([
    ['Largest partition', t.counted ? bytes(t.max_partition_bytes) : 'not measured yet'],
    ['Tombstones per read', reads ? `p50 ${number(p50)}, p99 ${number(p99)}, max ${number(max)}` : 'no recent reads'],
  ]);
  if (!t.top_partitions) return [summary, note('Partition keys are shown to roles that may read this table.')];
  /** @type {(title: string, head: string, top: TopPartition[], format: (n: number) => string) => Node[]} */
  const ranking = (title, head, top, format) =>
    top.length ? [table(title, [title, head], top.map(p => [html('code', {}, p.key), format(p.value)]))] : [];
  return [
    summary, ...ranking('Largest partitions', 'Size', t.top_partitions.by_bytes, bytes),
    ...ranking('Partitions with the most tombstones', 'Tombstones', t.top_partitions.by_tombstones, number),
  ];
}

/**
 * @param {string} name
 * @param {SpansAnswer} answer
 */
function spansOf(name, {ordered}) {
  const spans = ordered?.find(t => t.table === name)?.spans;
  if (!spans) return note('Only ordered tables have spans. This table is spread by the hash of its partition key.');
  return table('Spans', ['From key', 'Replicas', 'Moving to'], spans.map(s => [
    s.from ? html('code', {}, s.from) : s.after ? 'the first' : 'not shown to this role',
    s.replicas.join(', '), s.moving_to?.join(', ') ?? '–',
  ]));
}

/**
 * @param {string} name
 * @param {DefinitionsAnswer} answer
 */
function definition(name, {keyspaces}) {
  const keyspace = keyspaces.find(k => name.startsWith(`${k.name}.`));
  const t = keyspace?.tables.find(t => `${keyspace.name}.${t.name}` === name);
  if (keyspace && isHidden(name)) return note('This hidden table holds an index, a foreign key or a change log of another table.');
  if (!keyspace || !t) return note('This table does not exist.');
  const factors = Object.entries(keyspace.replication).filter(([key]) => key !== 'class')
    .map(([dc, factor]) => dc === 'replication_factor' ? factor : `${factor} in ${dc}`);
  /** @type {Record<string, string>} */
  const kinds = {partition_key: 'partition key', clustering: 'clustering key', static: 'static', regular: ''};
  const columns = t.declared_order.flatMap(name => t.columns.filter(c => c.name === name)).map(c => [
    c.name,
    [c.sql_type ?? c.type, c.not_null && 'NOT NULL', c.default && `DEFAULT ${c.default}`].filter(Boolean).join(' '),
    kinds[c.kind] + (c.clustering_order === 'none' ? '' : `, ${c.clustering_order.toUpperCase()}`),
    c.comment ?? '',
  ]);
  return [
    html('p', {}, t.comment),
    facts([
      ['Kind', t.kind], ['Options', optionsOf(t)],
      ['Replication factor', factors.join(', ') + (keyspace.auto_replication ? ' (automatic)' : '')],
      ['Default TTL', t.default_time_to_live ? duration(t.default_time_to_live) : 'none'],
      ['gc_grace_seconds', duration(t.gc_grace_seconds)], ['Stored', t.memory ? 'in memory only' : 'on disk'],
      ['Rows', browse(keyspace.name, t.name, 'Browse', t.declared_order.map(quoted).join(', '))],
      ['Change log', t.cdc ? link('changes', {name}, 'Follow its changes') : 'none'],
    ]),
    table('Columns', ['Column', 'Type', 'Kind', 'Comment'], columns),
  ];
}

/** @param {HotAnswer} answer */
function hot({seconds, reads, writes, partitions, unheard, transactions}) {
  /** @param {number} n */
  const rate = n => number(n / seconds);
  const all = [note(`${rate(reads)} reads and ${rate(writes)} writes per second.`), ...lacking('Not counted:', unheard)];
  if (transactions && transactions.committed + transactions.failed + transactions.retries > 0) {
    const {committed, failed, retries, conflicts} = transactions;
    all.push(note(`Transactions per second: ${rate(committed)} committed, ${rate(failed)} failed, ${rate(retries)} retried.`));
    if (conflicts.length) {
      all.push(table('Conflicting partitions', ['Table', 'Partition', 'Conflicts/s'],
        conflicts.map(p => [p.table, p.partition, rate(p.conflicts)])));
    }
  }
  if (!partitions?.length) return all;
  return [...all, table('Hot partitions', ['Table', 'Partition', 'Reads/s', 'Writes/s', 'Replicas'], partitions.map(p =>
    [link('table', {name: p.table}, p.table), p.partition, rate(p.reads), rate(p.writes), p.replicas.join(', ')]))];
}

/** @param {RingAnswer} answer */
function streaming({nodes}) {
  const moving = nodes.filter(n => n.ranges_to_copy || !['up', 'down'].includes(n.state));
  if (!moving.length) return note('No node is joining, leaving or streaming.');
  return table('Streaming', ['Node', 'State', 'Ranges streamed'], moving.map(n =>
    [nodeLink(n.address), n.state, n.ranges_to_copy ? progress(n.address, n.ranges_copied, n.ranges_to_copy) : '–']));
}

/** @param {JobsAnswer} answer */
function jobs(answer) {
  /** @param {string} [time] */
  const when = time => time ? new Date(time).toLocaleString() : 'never';
  const order = ['failing', 'running', 'idle', 'finished'];
  answer.jobs.sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state));
  return table('Background jobs', ['Job', 'State', 'Progress', 'Runs', 'Failures', 'Last run', 'Last error'], answer.jobs.map(j => [
    j.name, j.state === 'failing' ? html('strong', {}, j.state) : j.state,
    j.unit ? [...progress(j.name, j.done, j.total), ` ${j.unit}`] : '–', number(j.runs), number(j.failures), when(j.last_run),
    j.last_error ? `${when(j.last_error_at)}: ${j.last_error}` : '–',
  ]));
}

const repairHeads = ['Ranges repaired', 'Last repaired in full', 'Rows that differed', 'Problem'];

// repairCells returns the cells under repairHeads. A table was last repaired in full when its oldest range was.
/**
 * @param {string} now
 * @param {RepairRange[]} ranges of one table
 */
function repairCells(now, ranges) {
  const repaired = ranges.flatMap(r => r.agreed_at || []).sort();
  return [
    progress(`Ranges of ${nameOf(ranges[0])} repaired`, repaired.length, ranges.length),
    repaired.length === ranges.length ? ago(now, repaired[0]) : 'not yet',
    number(ranges.reduce((sum, r) => sum + r.total_rows_differed, 0)), ranges.find(r => r.problem)?.problem ?? 'none',
  ];
}

/** @param {RepairAnswer} answer */
function repairNotes({anti_entropy_target, unheard}) {
  const interval = anti_entropy_target.replace(/(?<=[hm])(0m)?0s$/, '');
  return [note(`Repair is automatic. It compares the replicas of each range every ${interval}.`), ...lacking('Not counted:', unheard)];
}

/** @param {RepairAnswer} answer */
function repair(answer) {
  const rows = [...Map.groupBy(answer.ranges ?? [], nameOf).values()].map(all => [tableLink(all[0]), ...repairCells(answer.now, all)]);
  return [...repairNotes(answer), ...rows.length ? [table('Repair', ['Table', ...repairHeads], rows)] : []];
}

/**
 * @param {string} name
 * @param {RepairAnswer} answer
 */
function repairOf(name, answer) {
  const ranges = (answer.ranges ?? []).filter(r => nameOf(r) === name);
  if (!ranges.length) return note('This table has no ranges to repair.');
  return [facts(repairCells(answer.now, ranges).map((cell, i) => [repairHeads[i], cell])), ...repairNotes(answer)];
}
