// The list of tables, the page of one table, and the activity page.
import {
  html, table, compactTable, disclosure, live, sideBySide, note, facts, link, nodeLink, bytes, clock, duration,
  number, progress, fewOf,
} from './kit.js';
import {graphs} from './graphs.js';
import {learnNames, lookUp, objectName, ownerOf, storedName, tableLink, withNames} from './names.js';
import {written} from './query-text.js';
import {RowCounts} from './row-counts.js';
import {statements} from './statements.js';
import {verbatim} from './text.js';
import {keyWithTimes} from './times.js';
import {usage} from './usage.js';

export function tables() {
  const counts = new RowCounts();
  return [counts.fill(live('Rows and sizes', 'v1/tables', 5, (/** @type {TablesAnswer} */ answer) => space(answer, counts)))];
}

/** @param {URLSearchParams} parameters */
export function activity(parameters) {
  const all = parameters.has('all');
  return [
    html('p', {class: 'quiet'}, "The cluster's running queries, waits for locks, slow statements, hot partitions and streaming are listed while there are any. ",
      link('activity', all ? {} : {all: 'true'}, `${all ? 'Hide' : 'Show'} idle jobs and internal tables`)),
    ...statements(), usage(), live('Hot partitions', all ? 'v1/hot?internal=true' : 'v1/hot', 2, hot), live('Streaming', 'v1/ring', 1, streaming),
    live('Repair', 'v1/repair', 5, (/** @type {RepairAnswer} */ answer) => repair(answer, all)),
    live('Background jobs on this node', 'v1/jobs', 2, (/** @type {JobsAnswer} */ answer) => jobs(answer, all)),
  ];
}

/**
 * @param {URLSearchParams} parameters
 * @param {string} name the table's stored name
 */
export function oneTable(parameters, name) {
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
  const counts = new RowCounts();
  return [
    counts.fill(live('Definition', 'v1/schema', 10, (/** @type {DefinitionsAnswer} */ answer) => definition(name, answer, counts))),
    figures, picker, notice, charts,
    live('Size', 'v1/tables', 5, (/** @type {TablesAnswer} */ answer) => spaceByNode(name, answer)),
    sideBySide(
      live('Partitions and tombstones on this node', `v1/node/tables?${new URLSearchParams({table: name})}`, 30,
        (/** @type {TableStatsAnswer} */ answer) => partitions(name, answer)),
      live('Repair', 'v1/repair', 10, (/** @type {RepairAnswer} */ answer) => repairOf(name, answer))),
    live('Key ranges (spans)', 'v1/ring-plan', 10, (/** @type {SpansAnswer} */ answer) => spansOf(name, answer)),
    events,
  ];
}

// browse leads to the editor, inside the table's database.
/** @param {{keyspace?: KeyspaceDefinition, table?: TableDefinition}} [stored] */
function browse({keyspace: k, table: t} = {}) {
  if (!k || !t) return '–';
  const keyspace = k.schema ?? k.name;
  const columns = k.database || t.sequence ? '*' : t.declared_order.map(written).join(', ');
  const cql = `SELECT ${columns} FROM ${written(keyspace)}.${written(t.name)} LIMIT 100`;
  return link('query', {database: k.database ?? '', keyspace, cql}, 'Browse');
}

// byOwner groups what a route reports of stored tables by the users' tables. The rest comes last, under ''.
/**
 * @template {TableName} T
 * @param {T[]} list
 */
export async function byOwner(list) {
  await learnNames(list.map(storedName));
  /** @param {string} stored */
  const key = stored => objectName(stored).replaceAll('"', '');
  return new Map([...Map.groupBy(list, ownerOf)].sort(([a], [b]) => +!a - +!b || key(a).localeCompare(key(b))));
}

/** @param {string} owner a key of byOwner */
export const ownerLink = owner => owner ? tableLink(owner) : html('span', {class: 'quiet'}, 'Internal tables');

// summed adds up some tables for each node. A sum is as old as its oldest measurement.
/**
 * @param {TableSpace[]} parts
 * @returns {NodeSpace[]}
 */
export function summed(parts) {
  return [...Map.groupBy(parts.flatMap(t => t.nodes ?? []), n => n.address)].map(([address, all]) => {
    /** @param {SpaceMeasure} measure */
    const sum = measure => all.reduce((total, n) => total + n[measure], 0);
    return {
      address, counted: all.map(n => n.counted ?? '').sort()[0],
      disk_bytes: sum('disk_bytes'), live_bytes: sum('live_bytes'), waiting_bytes: sum('waiting_bytes'),
    };
  });
}

/** @param {TableDefinition} t */
const kindOf = t => t.sequence ? 'sequence' : t.kind;
/** @type {(now: string, then: string) => string} */
const ago = (now, then) => `${duration(Math.max(1, Math.round((Date.parse(now) - Date.parse(then)) / 1000)))} ago`;

// notCounted names the nodes that a sum lacks, given as "ADDRESS" or "ADDRESS: REASON". The banner says why.
/** @type {(what: string, nodes?: string[]) => Node[]} */
const notCounted = (what, nodes) => nodes?.length ? [note(`The ${what} leave out ${fewOf(nodes.map(node => node.split(': ')[0]))}.`)] : [];

export const sizeHeads = ['Size', 'Live data', 'Tombstones and expired rows'];
const sizeNotes = () => [
  note('Size is the space that all replicas use, with the indexes, logs and other parts of a table.'),
  note('Live data and tombstones are estimates, before compression. They appear once a node has measured the table.'),
];

// sizes returns the cells under sizeHeads, summed over nodes.
/** @param {NodeSpace[]} nodes */
export function sizes(nodes) {
  /** @type {(some: NodeSpace[], measure: SpaceMeasure) => Children} */
  function sum(some, measure) {
    if (!some.length) return '–';
    const total = bytes(some.reduce((all, node) => all + node[measure], 0));
    const title = `${some.length} of ${nodes.length} nodes have measured this`;
    return some.length < nodes.length ? html('span', {title}, `≥ ${total}`) : total;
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

/**
 * @param {TablesAnswer} answer
 * @param {RowCounts} counts
 */
async function space({tables, held_by}, counts) {
  const owners = [...await byOwner(tables)];
  const rows = owners.filter(([name]) => name).map(([name, parts]) => {
    const t = lookUp(name)?.table;
    return [
      tableLink(name), t ? kindOf(t) : '–', t?.sequence ? '–' : counts.cell(name),
      ...sizes(summed(parts)), browse(lookUp(name)),
    ];
  });
  if (!rows.length) return html('p', {}, 'There are no tables yet. ', html('a', {href: '#query'}, 'Create a table or load a file'), '.');
  const rest = tables.filter(t => !ownerOf(t));
  const purposes = new Set(rest.map(t => lookUp(storedName(t))?.holds ?? 'schema changes in progress'));
  const restBytes = summed(rest).reduce((sum, n) => sum + n.disk_bytes, 0);
  return [
    compactTable('Tables', ['Table', 'Kind', 'Rows', ...sizeHeads, 'Query'], rows),
    disclosure('About these numbers',
      note('A row counts once, however many replicas it has. ≈ marks an estimate, and ≥ a lower bound.'), sizeNotes(),
      restBytes ? note(`Internal tables use another ${bytes(restBytes)}, for ${[...purposes].join('; ')}.`) : [],
      purgeWaits(tables), held_by.length ? note(`Tombstones are kept because of ${fewOf(held_by)}.`) : []),
    ...notCounted('sizes', [...new Set(tables.flatMap(t => t.unreported ?? []))]),
  ];
}

/** @param {TableSpace[]} tables */
function purgeWaits(tables) {
  return [...Map.groupBy(tables.filter(t => t.waits_for && ownerOf(t)), t => t.waits_for)].map(([why, some]) =>
    note(`The tombstones of ${fewOf([...new Set(some.map(ownerOf))].map(objectName))} are not purged yet: the purge waits for ${withNames(why ?? '')}.`));
}

/** @param {TableDefinition} t */
const optionsOf = t => t.options ? html('code', {}, t.options.join(' AND ')) : 'the defaults';

/**
 * @param {string} name
 * @param {TablesAnswer} answer
 */
async function spaceByNode(name, {now, tables}) {
  const parts = (await byOwner(tables)).get(name) ?? tables.filter(t => storedName(t) === name);
  if (!parts.length) return [];
  const nodes = summed(parts), {unreported} = parts[0];
  nodes.sort((a, b) => a.address.localeCompare(b.address, 'en', {numeric: true}));
  const rows = nodes.map(n => [nodeLink(n.address), ...sizes([n]), measuredAt(now, [n])]);
  rows.push(['All replicas', ...sizes(nodes), measuredAt(now, nodes)]);
  parts.sort((a, b) => +(storedName(b) === name) - +(storedName(a) === name));
  const isBucket = lookUp(name)?.table?.kind.includes('bucket'); // its chunks are too large to browse
  const byPart = [...Map.groupBy(parts, t => lookUp(storedName(t))?.holds ?? 'rows')]
    .map(([holds, some]) => [holds, ...sizes(summed(some)), isBucket ? '–' : browse(lookUp(storedName(some[0])))]);
  return [
    sideBySide(compactTable('Size by node', ['Node', ...sizeHeads, 'Measured'], rows),
      ...byPart.length > 1 ? [compactTable('Size by part', ['Part', ...sizeHeads, 'Query'], byPart)] : []),
    disclosure('About these numbers', sizeNotes(), purgeWaits(parts)), ...notCounted('sizes', unreported),
  ];
}

/** @type {(table: string, key: string) => HTMLElement} */
const keyCell = (table, key) => html('code', {}, verbatim(keyWithTimes(table, key)));

/**
 * @param {string} name
 * @param {TableStatsAnswer} answer
 */
function partitions(name, {tables: [t]}) {
  const {reads, p50, p99, max} = t.tombstones_per_read;
  if (!t.counted && !reads) return [];
  const summary = facts([
    ['Largest partition', t.counted ? bytes(t.max_partition_bytes) : 'not measured yet'],
    ['Tombstones per read', reads ? `p50 ${number(p50)}, p99 ${number(p99)}, max ${number(max)}` : 'no recent reads'],
  ]);
  if (!t.top_partitions) return [summary, note('Partition keys are shown to roles that may read this table.')];
  /** @type {(title: string, head: string, top: TopPartition[], format: (n: number) => string) => Node[]} */
  const ranking = (title, head, top, format) =>
    top.length ? [disclosure(title, table(title, ['Partition', head], top.map(p => [keyCell(name, p.key), format(p.value)])))] : [];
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
  if (!spans) return []; // only ordered tables have spans
  return compactTable('Spans', ['From key', 'Replicas', 'Moving to'], spans.map(s => [
    s.from ? keyCell(name, s.from) : s.after ? 'the start of the table' : 'not shown to this role',
    s.replicas.join(', '), s.moving_to?.join(', ') ?? '–',
  ]));
}

/**
 * @param {string} name
 * @param {DefinitionsAnswer} answer
 * @param {RowCounts} counts
 */
function definition(name, {keyspaces}, counts) {
  const keyspace = keyspaces.find(k => name.startsWith(`${k.name}.`));
  const t = keyspace?.tables.find(t => `${keyspace.name}.${t.name}` === name);
  if (!keyspace || !t) return note('This table does not exist.');
  const factors = Object.entries(keyspace.replication).filter(([key]) => key !== 'class')
    .map(([dc, factor]) => dc === 'replication_factor' ? factor : `${factor} in ${dc}`);
  /** @type {Record<string, string>} */
  const kinds = {partition_key: 'partition key', clustering: 'clustering key', static: 'static', regular: ''};
  const columns = t.declared_order.flatMap(name => t.columns.filter(c => c.name === name)).map(c => [
    verbatim(c.name),
    [c.declared_type ?? c.sql_type ?? c.type, c.not_null && 'NOT NULL', c.default && `DEFAULT ${c.default}`].filter(Boolean).join(' '),
    kinds[c.kind] + (c.clustering_order === 'none' ? '' : `, ${c.clustering_order.toUpperCase()}`),
    c.comment ? verbatim(c.comment) : '',
  ]);
  /** @type {[string, string][]} */
  const place = keyspace.database ? [['Database', keyspace.database], ['Schema', keyspace.schema ?? '']] : [['Keyspace', keyspace.name]];
  return [
    ...t.comment ? [html('p', {}, verbatim(t.comment))] : [],
    facts([
      ...place, ['Rows', t.sequence ? '–' : counts.cell(name)], ['Kind', kindOf(t)],
      ['Replication factor', factors.join(', ') + (keyspace.auto_replication ? ' (automatic)' : '')],
      ['Default TTL', t.default_time_to_live ? duration(t.default_time_to_live) : 'none'],
      ['gc_grace_seconds', duration(t.gc_grace_seconds)], ['Stored', t.memory ? 'in memory only' : 'on disk'],
      ['Query', browse({keyspace, table: t})],
      ['Change log', t.cdc ? link('changes', {name: objectName(name)}, 'Follow its changes') : 'none'], ['Options', optionsOf(t)],
    ]),
    compactTable('Columns', ['Column', 'Type', 'Key', 'Comment'], columns),
  ];
}

/** @param {HotAnswer} answer */
async function hot({seconds, reads, writes, partitions, unheard, transactions}) {
  await learnNames([...partitions ?? [], ...transactions?.conflicts ?? []].map(p => p.table));
  /** @param {number} n */
  const rate = n => number(n / seconds);
  if (!partitions?.length && !transactions?.conflicts.length) return [];
  const all = [note(`The cluster serves ${rate(reads)} reads and ${rate(writes)} writes per second.`), ...notCounted('rates', unheard)];
  if (transactions && transactions.committed + transactions.failed + transactions.retries > 0) {
    const {committed, failed, retries, conflicts} = transactions;
    all.push(note(`Transactions per second: ${rate(committed)} committed, ${rate(failed)} failed, ${rate(retries)} retried.`));
    if (conflicts.length) {
      all.push(table('Conflicting partitions', ['Table', 'Partition', 'Conflicts/s'],
        conflicts.map(p => [tableLink(p.table), keyCell(p.table, p.partition), rate(p.conflicts)])));
    }
  }
  if (!partitions?.length) return all;
  return [...all, table('Hot partitions', ['Table', 'Partition', 'Reads/s', 'Writes/s', 'Replicas'], partitions.map(p =>
    [tableLink(p.table), keyCell(p.table, p.partition), rate(p.reads), rate(p.writes), p.replicas.join(', ')]))];
}

/** @param {RingAnswer} answer */
function streaming({nodes}) {
  const moving = nodes.filter(n => n.ranges_to_copy || !['up', 'down'].includes(n.state));
  if (!moving.length) return [];
  return table('Streaming', ['Node', 'State', 'Ranges streamed'], moving.map(n =>
    [nodeLink(n.address), n.state, n.ranges_to_copy ? progress(n.address, n.ranges_copied, n.ranges_to_copy) : '–']));
}

/**
 * @param {JobsAnswer} answer
 * @param {boolean} all whether idle and finished jobs are listed
 */
function jobs(answer, all) {
  /** @param {string} [time] */
  const when = time => time ? clock(time) : 'never';
  const order = ['failing', 'running', 'idle', 'finished'];
  answer.jobs.sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state));
  const shown = answer.jobs.filter(j => all || j.state === 'failing' || j.state === 'running');
  if (!shown.length) return note('No job is running or failing.');
  return compactTable('Background jobs', ['Job', 'State', 'Progress', 'Runs', 'Failures', 'Last run', 'Last error'],
    shown.map(j => [
      html('span', {class: 'unbroken'}, j.name), j.state === 'failing' ? html('strong', {}, j.state) : j.state,
      j.unit ? [...progress(j.name, j.done, j.total), ` ${j.unit}`] : '–', number(j.runs), number(j.failures), when(j.last_run),
      j.last_error && j.state === 'failing' ? `${when(j.last_error_at)}: ${withNames(j.last_error)}` : '–',
    ]));
}

const shownObstacles = 10;
const repairHeads = ['Ranges repaired', 'Last repaired in full', 'Rows that differed'];

// repairCells returns the cells under repairHeads. A table was last repaired in full when its oldest range was.
/**
 * @param {string} now
 * @param {RepairRange[]} ranges of one table
 */
function repairCells(now, ranges) {
  const repaired = ranges.flatMap(r => r.agreed_at || []).sort();
  return [
    progress(`Ranges of ${objectName(storedName(ranges[0]))} repaired`, repaired.length, ranges.length),
    repaired.length === ranges.length ? ago(now, repaired[0]) : 'not yet',
    number(ranges.reduce((sum, r) => sum + r.total_rows_differed, 0)),
  ];
}

// repairNotes names each obstacle once, however many tables it affects.
/**
 * @param {RepairAnswer} answer
 * @param {RepairRange[]} ranges
 */
function repairNotes({anti_entropy_target, unheard}, ranges) {
  const interval = anti_entropy_target.replace(/(?<=[hm])(0m)?0s$/, '');
  const obstacles = [...Map.groupBy(ranges.filter(r => r.problem), r => r.problem ?? '')].map(([why, some]) => {
    const names = new Set(some.map(r => ownerOf(r) ? objectName(ownerOf(r)) : 'internal tables'));
    return note(`Repair of ${fewOf([...names])} is incomplete: ${withNames(why)}.`);
  });
  return [
    note(`Repair is automatic. It compares the replicas of each range every ${interval}.`),
    ...obstacles.slice(0, shownObstacles), ...notCounted('numbers', unheard),
  ];
}

/**
 * @param {RepairAnswer} answer
 * @param {boolean} all whether internal tables are listed
 */
async function repair(answer, all) {
  const rows = [...await byOwner(answer.ranges ?? [])].filter(([name]) => name || all)
    .map(([name, ranges]) => [ownerLink(name), ...repairCells(answer.now, ranges)]);
  return rows.length ? [table('Repair', ['Table', ...repairHeads], rows), ...repairNotes(answer, answer.ranges ?? [])] : [];
}

/**
 * @param {string} name
 * @param {RepairAnswer} answer
 */
async function repairOf(name, answer) {
  const all = answer.ranges ?? [];
  const ranges = (await byOwner(all)).get(name) ?? all.filter(r => storedName(r) === name);
  if (!ranges.length) return [];
  return [facts(repairCells(answer.now, ranges).map((cell, i) => [repairHeads[i], cell])), ...repairNotes(answer, ranges)];
}
