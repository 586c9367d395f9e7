// The words of CQL and SQL, for highlighting, completion and quoting.

/** @param {string} text */
const list = text => text.trim().split(/\s+/);

/** Words that require quotes to be used as names, in CQL or in SQL. */
export const reserved = new Set(
  list(`
  add all allow alter and anti apply as asc asof authorize batch begin between by case cast columnfamily create cross
  delete desc describe distinct drop else end entries except execute exists false fetch for from full grant group having if in
  index infinity inner insert intersect interval into is join keyspace left like limit materialized modify nan natural
  norecursive not null of offset on or order over per primary rename revoke right schema select semi set table then to
  token true truncate union unlogged update use using view when where window with`),
);

// PostgreSQL also reserves these words. Without quotes, a column named user would mean the current role.
export const reservedInSQL = new Set(
  list(`
  analyse analyze any array asymmetric authorization binary both check collate collation column concurrently constraint
  current_catalog current_date current_role current_schema current_time current_timestamp current_user default
  deferrable do foreign freeze ilike initially isnull lateral leading localtime localtimestamp notnull only outer
  overlaps placing references returning session_user similar some symmetric tablesample trailing unique user variadic
  verbose`),
);

export const keywords = [
  ...reserved,
  ...list(`
  aggregate analyze clustering contains explain filter filtering following function ilike json key keyspaces language
  login nulls outer partition password permissions preceding recursive replace returns role roles static superuser
  tables ttl type unbounded values`),
];

/** Keywords that completion offers together. */
export const phrases = [
  'ALLOW FILTERING',
  'CREATE KEYSPACE',
  'CREATE TABLE',
  'EXPLAIN ANALYZE',
  'GROUP BY',
  'IF NOT EXISTS',
  'INSERT INTO',
  'IS NOT NULL',
  'LEFT JOIN',
  'ORDER BY',
  'PARTITION BY',
  'PRIMARY KEY',
  'UNION ALL',
  'USING TTL',
];

export const types = list(`
  ascii bigint blob boolean counter date decimal double duration float frozen inet int json list map smallint text time
  timestamp timeuuid tinyint tuple uuid varchar varint vector`);

export const functions = list(`
  abs any_value approx_count_distinct array_agg avg bool_and bool_or ceil coalesce corr count cume_dist date_diff
  date_part date_trunc dense_rank ends_with exp extract first_value floor from_unixtime greatest lag last_value lead
  least length ln log10 lower lpad ltrim make_date max max_by md5 median min min_by mode now nth_value ntile nullif
  percent_rank percentile_cont percentile_disc power random rank regexp_extract regexp_like regexp_replace repeat
  reverse round row_number rpad rtrim sign split_part sqrt starts_with stddev string_agg strpos substring sum
  first increase interpolate last locf rate time_bucket time_bucket_gapfill to_char trim upper variance writetime`);
