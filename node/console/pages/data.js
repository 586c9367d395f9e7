// Tables, and what goes on with them.
import {html, table, live, note, bytes, progress, quoted} from './kit.js';
import {statements} from './statements.js';

export const tables = () => [live('Space, of all replicas together', 'v1/tables', 5, space)];
export const activity = () => [...statements(), live('Hot partitions', 'v1/hot', 2, hot), live('Moves', 'v1/ring', 1, moves), live('Repair', 'v1/repair', 5, repair)];

/** @param {TableName} t */
const nameOf = t => `${t.keyspace}.${t.table}`;

/** @param {TablesAnswer} answer */
function space({tables, held_by}) {
  if (!tables.length) return note('There is no table yet. Make one under Query.');
  const rows = tables.map(t => {
    const nodes = t.nodes ?? [];
    /** @param {SpaceMeasure} member */
    const sum = member => bytes(nodes.reduce((all, node) => all + node[member], 0));
    /** @param {SpaceMeasure} member */
    const counted = member => nodes.some(node => node.counted) ? sum(member) : 'not counted yet';
    const look = new URLSearchParams({cql: `SELECT * FROM ${quoted(t.keyspace)}.${quoted(t.table)} LIMIT 100`});
    return [html('a', {href: `#query?${look}`}, nameOf(t)), sum('disk_bytes'), counted('live_bytes'), counted('waiting_bytes'), t.waits_for || '–'];
  });
  return [table('Tables', ['Table', 'In files', 'Live', 'Deleted or expired', 'Purging waits for'], rows),
    note('The newest writes are in no file yet. Live and deleted data are counted now and then, before compression.'), ...held_by.map(why => note(`Purging waits for ${why}`))];
}

/** @param {HotAnswer} answer */
function hot({seconds, reads, writes, partitions}) {
  /** @param {number} n */
  const rate = n => Math.round(n / seconds).toLocaleString();
  const all = note(`${rate(reads)} reads and ${rate(writes)} writes a second.`);
  if (!partitions?.length) return all;
  return [all, table('Hot partitions', ['Table', 'Partition', 'Reads/s', 'Writes/s', 'Replicas'],
    partitions.map(p => [p.table, p.partition, rate(p.reads), rate(p.writes), p.replicas.join(' ')]))];
}

/** @param {RingAnswer} answer */
function moves({nodes}) {
  const moving = nodes.filter(n => n.ranges_to_copy || !['up', 'down'].includes(n.state));
  if (!moving.length) return note('Nothing moves.');
  return table('Moves', ['Node', 'State', 'Ranges copied'], moving.map(n => [n.address, n.state, n.ranges_to_copy ? progress(n.address, n.ranges_copied, n.ranges_to_copy) : '–']));
}

/** @param {RepairAnswer} answer */
function repair({ranges, anti_entropy_target}) {
  const rows = [...Map.groupBy(ranges ?? [], nameOf)].map(([name, all]) => {
    const agreed = all.flatMap(r => r.agreed_at || []).sort();
    return [name, progress(name, agreed.length, all.length), agreed.length === all.length ? new Date(agreed[0]).toLocaleString() : 'not yet',
      all.reduce((sum, r) => sum + r.total_rows_differed, 0), all.find(r => r.problem)?.problem ?? '–'];
  });
  const how = note(`Replicas are compared by themselves, once in ${anti_entropy_target}.`);
  return rows.length ? [how, table('Repair', ['Table', 'Ranges that have agreed', 'All agreed as of', 'Rows repaired', 'Problem'], rows)] : how;
}
