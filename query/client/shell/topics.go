package shell

// The offline help. The examples run in the order of the sections, except those that begin with DROP: see
// TestHelpExamplesRun.

var schemaTopics = []topic{
	{"CREATE KEYSPACE", "create a namespace for tables",
		`CREATE KEYSPACE [IF NOT EXISTS] name [WITH replication = {'class': …}];`,
		`CREATE KEYSPACE shop;`,
		"This is short for CREATE KEYSPACE shop WITH auto_replication = true;\n" +
			"Each row is stored on up to three nodes of each datacenter, and the " +
			"replication factor rises as nodes join. For fixed factors, write WITH replication = " +
			"{'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 2}. For tables that behave as in PostgreSQL, " +
			"use CREATE DATABASE."},
	{"ALTER KEYSPACE", "change the replication factor",
		`ALTER KEYSPACE [IF EXISTS] name WITH auto_replication = true;
ALTER KEYSPACE [IF EXISTS] name WITH replication = {…};`,
		`ALTER KEYSPACE shop WITH auto_replication = true;`,
		"A factor that you state in replication stays fixed when nodes join."},
	{"DROP KEYSPACE", "delete a keyspace with all its tables and rows",
		`DROP KEYSPACE [IF EXISTS] name;`, `DROP KEYSPACE IF EXISTS shop;`, ""},
	{"USE", "set the keyspace for table names that have none", `USE name;`, `USE shop;`,
		"Inside a database, USE selects a schema, another database or a keyspace."},
	{"CREATE DATABASE", "create a database, whose tables behave as in PostgreSQL",
		`CREATE DATABASE name;`, `CREATE DATABASE crm;`,
		`\c crm enters the database, and \c nodedb returns to the keyspaces. Its replication is automatic.`},
	{"CREATE TABLE", "create a table",
		`CREATE TABLE [IF NOT EXISTS] [keyspace.]name (
  column type [STATIC] [PRIMARY KEY], …
  [, PRIMARY KEY ((partition key), clustering key)]
) [WITH CLUSTERING ORDER BY (column DESC) AND option = value];`,
		`CREATE TABLE customers (id int PRIMARY KEY, name text);
CREATE TABLE orders (
  customer int, placed timestamp, item text, price decimal,
  PRIMARY KEY ((customer), placed, item)
) WITH CLUSTERING ORDER BY (placed DESC, item ASC);`,
		"The partition key decides which nodes store a row. The rows of a partition are stored together, sorted by " +
			"the clustering key. Choose the key to match your most frequent query.\nSee HELP KEYS, HELP TYPES, HELP KINDS and HELP OPTIONS."},
	{"ALTER TABLE", "add, drop or rename columns, or change options",
		`ALTER TABLE [IF EXISTS] name ADD [IF NOT EXISTS] (column type [STATIC], …);
ALTER TABLE [IF EXISTS] name DROP [IF EXISTS] (column, …);
ALTER TABLE [IF EXISTS] name RENAME [IF EXISTS] key_column TO new [AND …];
ALTER TABLE [IF EXISTS] name WITH option = value [AND …];`,
		`ALTER TABLE orders ADD gift boolean;`, "Only primary key columns can be renamed. A column's type cannot be changed."},
	{"DROP TABLE", "delete a table and its rows", `DROP TABLE [IF EXISTS] name;`, `DROP TABLE IF EXISTS orders;`, ""},
	{"CREATE INDEX", "create a secondary index",
		`CREATE INDEX [IF NOT EXISTS] [name] ON table (column);
CREATE INDEX … ON table (values(c));      or keys(m), entries(m), full(c)
CREATE CUSTOM INDEX … ON table (column) USING 'sai' [WITH OPTIONS = {…}];`,
		`CREATE INDEX ON orders (item);`,
		"A query that uses an index does not need ALLOW FILTERING. A 'sai' index also supports < and >, and " +
			"conditions on several columns. Its options are case_sensitive, normalize and ascii. A 'SASIIndex' supports " +
			"LIKE. DESCRIBE TABLE shows a table's indexes."},
	{"DROP INDEX", "delete an index",
		`DROP INDEX [IF EXISTS] [keyspace.]name;`, `DROP INDEX IF EXISTS orders_item_idx;`, ""},
	{"CREATE TYPE", "create a user-defined type",
		`CREATE TYPE [IF NOT EXISTS] [keyspace.]name (field type, …);`,
		`CREATE TYPE address (street text, city text, zip int);`,
		"Declare a column as address or frozen<address>. Write a value as {street: 'Main St', city: 'York', zip: 17401}."},
	{"ALTER TYPE", "add or rename the fields of a user-defined type",
		`ALTER TYPE [IF EXISTS] name ADD [IF NOT EXISTS] field type;
ALTER TYPE [IF EXISTS] name RENAME field TO new [AND …];`, `ALTER TYPE address ADD country text;`, ""},
	{"DROP TYPE", "delete an unused type", `DROP TYPE [IF EXISTS] name;`, `DROP TYPE IF EXISTS address;`, ""},
	{"CREATE MATERIALIZED VIEW", "query a table by another primary key",
		`CREATE MATERIALIZED VIEW [IF NOT EXISTS] name AS SELECT columns FROM table
  WHERE key_column IS NOT NULL AND … PRIMARY KEY (…);`,
		`CREATE MATERIALIZED VIEW by_name AS SELECT * FROM customers
  WHERE name IS NOT NULL AND id IS NOT NULL PRIMARY KEY (name, id);`,
		"The view's primary key must include the table's. To save a query under a name, see HELP CREATE VIEW."},
	{"DROP MATERIALIZED VIEW", "delete a materialized view",
		`DROP MATERIALIZED VIEW [IF EXISTS] name;`, `DROP MATERIALIZED VIEW by_name;`, ""},
	{"CREATE FUNCTION", "create a user-defined function in JavaScript",
		`CREATE [OR REPLACE] FUNCTION [IF NOT EXISTS] name (argument type, …)
  CALLED ON NULL INPUT | RETURNS NULL ON NULL INPUT
  RETURNS type LANGUAGE javascript AS $$ body $$;`,
		`CREATE FUNCTION plus(a int, b int) RETURNS NULL ON NULL INPUT
  RETURNS int LANGUAGE javascript AS $$ return a + b $$;`,
		`\df lists the user-defined functions. HELP FUNCTIONS lists the built-in ones.`},
	{"DROP FUNCTION", "delete a user-defined function",
		`DROP FUNCTION [IF EXISTS] name [(type, …)];`, `DROP FUNCTION plus;`, ""},
	{"CREATE AGGREGATE", "create a user-defined aggregate",
		`CREATE [OR REPLACE] AGGREGATE [IF NOT EXISTS] name (type, …)
  SFUNC function STYPE type
  [COMBINEFUNC function] [FINALFUNC function] [INITCOND value];`,
		`CREATE AGGREGATE total(int) SFUNC plus STYPE int INITCOND 0;`,
		"SFUNC is called for each row with the state and the row's values, and returns the new state. " +
			"COMBINEFUNC merges two states, so that SQL can aggregate on the replicas."},
	{"DROP AGGREGATE", "delete a user-defined aggregate",
		`DROP AGGREGATE [IF EXISTS] name [(type, …)];`, `DROP AGGREGATE total;`, ""},
}

var dataTopics = []topic{
	{"SELECT", "read rows",
		`SELECT [JSON] [DISTINCT] * | selector [AS alias], … FROM table
  [WHERE condition AND …] [GROUP BY key columns]
  [ORDER BY clustering column [DESC] | vector column ANN OF vector]
  [PER PARTITION LIMIT n] [LIMIT n] [ALLOW FILTERING];`,
		`SELECT placed, item, price FROM orders
WHERE customer = 1 AND placed >= '2024-01-01' LIMIT 10;`,
		"A selector is a column, count(*), a function call, CAST(x AS type), writetime(column), ttl(column) or " +
			"token(partition key).\nThis is CQL's SELECT. For joins, subqueries, and GROUP BY or ORDER BY on any column, " +
			"see HELP SQL. See also HELP WHERE and HELP FUNCTIONS."},
	{"INSERT", "write a row",
		`INSERT INTO table (column, …) VALUES (value, …) [IF NOT EXISTS]
  [USING TTL seconds AND TIMESTAMP microseconds];
INSERT INTO table JSON '{…}' [DEFAULT UNSET] [IF NOT EXISTS] [USING …];
INSERT INTO table [(column, …)] SELECT …;`,
		`INSERT INTO orders (customer, placed, item, price)
VALUES (1, toTimestamp(now()), 'lamp', 12.50) USING TTL 86400;`,
		"INSERT and UPDATE are both upserts: they overwrite the named columns without reading the row. " +
			"IF NOT EXISTS makes the statement a lightweight transaction (LWT)."},
	{"UPDATE", "write columns of a row",
		`UPDATE table [USING TTL seconds AND TIMESTAMP microseconds]
  SET column = value, … WHERE key = value AND …
  [IF EXISTS | IF column = value AND …];`,
		`UPDATE orders SET price = 11.00
WHERE customer = 1 AND placed = '2024-05-01' AND item = 'lamp';`,
		"For collections, counters and user-defined types: c = c + value, c = value + c, c = c - value, c += value, " +
			"m['key'] = value, udt.field = value.\nIF makes the statement a lightweight transaction (LWT)."},
	{"DELETE", "delete columns, rows, ranges of rows or partitions",
		`DELETE [column, …] FROM table [USING TIMESTAMP microseconds]
  WHERE key = value AND … [IF EXISTS | IF column = value AND …];`,
		`DELETE FROM orders WHERE customer = 1 AND placed < '2020-01-01';`, ""},
	{"BATCH", "apply several writes together",
		`BEGIN [UNLOGGED | COUNTER] BATCH [USING TIMESTAMP microseconds]
  INSERT …; UPDATE …; DELETE …;
APPLY BATCH;`,
		`BEGIN BATCH
  INSERT INTO customers (id, name) VALUES (2, 'Ann');
  INSERT INTO orders (customer, placed, item) VALUES (2, 0, 'bulb');
APPLY BATCH;`, "Use a batch for writes that belong together, not for speed. A batch in one partition is atomic."},
	{"TRANSACTION", "read and write several partitions as one step",
		`BEGIN TRANSACTION
  [LET name = (SELECT … FROM table WHERE key = value);] …
  [SELECT name.column, …;]
  [IF condition THEN] INSERT …; UPDATE …; DELETE …; [END IF]
COMMIT TRANSACTION;`,
		`CREATE TABLE wallets (id int PRIMARY KEY, balance int)
  WITH transactional_mode = 'mixed_reads';
BEGIN TRANSACTION
  LET payer = (SELECT balance FROM wallets WHERE id = 1);
  IF payer.balance >= 30 THEN
    UPDATE wallets SET balance -= 30 WHERE id = 1;
    UPDATE wallets SET balance += 30 WHERE id = 2;
  END IF
COMMIT TRANSACTION;`, "Its tables require a transactional_mode. Such tables can also have a CREATE UNIQUE INDEX."},
	{"TRUNCATE", "delete all rows of a table", `TRUNCATE [TABLE] name;`, `TRUNCATE orders;`, ""},
}

var sqlTopics = []topic{
	{"SQL", "joins, subqueries, groups and window functions",
		`[WITH name AS (query), …]
SELECT [DISTINCT] expression [AS alias], … FROM table [alias] [JOIN …]
  [WHERE condition] [GROUP BY expression, …] [HAVING condition]
  [UNION | INTERSECT | EXCEPT query]
  [ORDER BY expression [DESC], …] [LIMIT n] [OFFSET n];`,
		`SELECT item, sum(price) AS revenue FROM orders
GROUP BY item ORDER BY revenue DESC LIMIT 5;`,
		"By default, SQL answers only what CQL cannot answer. See HELP LANGUAGE."},
	{"LANGUAGE", "choose between CQL and PostgreSQL's SQL",
		`\language auto     CQL answers what it can, and SQL the rest (the default)
\language sql      queries, writes and schema changes are PostgreSQL's`,
		`SET language = 'sql';
SELECT sum(id) FROM customers;
SET language = 'auto';`,
		"The engines differ. In CQL a sum has the type of its column, and fails if it overflows that. " +
			"In SQL a sum is wider, and UPDATE and DELETE accept any WHERE clause. " +
			"With auto, the shell asks before it runs one that has no complete primary key; with sql, one without WHERE.\n" +
			"CQL always answers SELECT JSON, PER PARTITION LIMIT and ANN OF. The line below a result names the engine."},
	{"BEGIN", "a SQL transaction",
		`BEGIN [ISOLATION LEVEL {REPEATABLE READ | SERIALIZABLE}];
SAVEPOINT name;  ROLLBACK TO name;  RELEASE name;
COMMIT;  ROLLBACK;`,
		`CREATE SCHEMA bank;
CREATE TABLE bank.accounts (id int PRIMARY KEY, balance int);
BEGIN;
INSERT INTO bank.accounts VALUES (1, 100), (2, 0);
UPDATE bank.accounts SET balance = balance - 30 WHERE id = 1 RETURNING *;
COMMIT;`,
		"The prompt shows an open or failed transaction. After an error, only ROLLBACK runs. After SQLSTATE 40001, " +
			"run the whole transaction again.\nFor CQL's transactions of one statement, see HELP TRANSACTION."},
	{"JOIN", "combine the rows of several tables",
		`FROM table [alias] [INNER | LEFT | RIGHT | FULL | SEMI | ANTI] JOIN
  table [alias] ON condition | USING (column, …)
FROM table CROSS JOIN table
FROM a ASOF [LEFT] JOIN b ON a.key = b.key AND a.time >= b.time`,
		`SELECT c.name, count(*) AS orders FROM orders o
JOIN customers c ON c.id = o.customer GROUP BY c.name;`, ""},
	{"WITH", "name a subquery (common table expression)",
		`WITH [RECURSIVE] name [(column, …)] AS (query), … SELECT …;`,
		`WITH spent AS (SELECT customer, sum(price) AS total FROM orders GROUP BY 1)
SELECT * FROM spent WHERE total > 100;`, ""},
	{"OVER", "window functions",
		`function(…) OVER ([PARTITION BY expression, …] [ORDER BY expression, …]
  [ROWS | RANGE | GROUPS BETWEEN … AND …])`,
		`SELECT item, rank() OVER (PARTITION BY customer ORDER BY price DESC)
FROM orders;`,
		"The function is an aggregate, or row_number, rank, dense_rank, percent_rank, cume_dist, ntile, lag, lead, " +
			"first_value, last_value or nth_value."},
	{"EXPLAIN", "show the SQL plan of a query",
		`EXPLAIN [ANALYZE] query;`, `EXPLAIN ANALYZE SELECT item, count(*) FROM orders GROUP BY item;`,
		"ANALYZE runs the query and reports what each step did."},
	{"CREATE VIEW", "save a SQL query under a name",
		`CREATE [OR REPLACE] VIEW [IF NOT EXISTS] name [(column, …)] AS query;`,
		`CREATE VIEW revenue AS
SELECT item, sum(price) AS total FROM orders GROUP BY item;`,
		`A view stores no rows: its query runs each time the view is read. \dv lists the views.`},
	{"DROP VIEW", "delete a view", `DROP VIEW [IF EXISTS] name;`, `DROP VIEW revenue;`, ""},
}

var roleTopics = []topic{
	{"CREATE ROLE", "create a user, or a group of permissions",
		`CREATE ROLE [IF NOT EXISTS] name
  [WITH LOGIN = true AND PASSWORD = 'text' AND SUPERUSER = true];`,
		`CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'choose your own';`,
		"Roles are enforced only when authentication and authorization are enabled, as by nodedb start --secure."},
	{"ALTER ROLE", "change a role's password or options",
		`ALTER ROLE [IF EXISTS] name WITH option = value [AND …];`, `ALTER ROLE app WITH LOGIN = false;`, ""},
	{"DROP ROLE", "delete a role", `DROP ROLE [IF EXISTS] name;`, `DROP ROLE app;`, ""},
	{"GRANT", "give permissions or another role to a role",
		`GRANT permission, … ON resource TO role;
GRANT role TO role;`, `GRANT SELECT, MODIFY ON KEYSPACE shop TO app;`,
		"Permissions: " + permissionList + ".\nResources include ALL KEYSPACES, KEYSPACE name, TABLE name, " +
			"ALL ROLES, ROLE name, ALL FUNCTIONS and FUNCTION name(type, …)."},
	{"REVOKE", "remove permissions or another role from a role",
		`REVOKE permission, … ON resource FROM role;
REVOKE role FROM role;`, `REVOKE MODIFY ON KEYSPACE shop FROM app;`, ""},
	{"LIST ROLES", "list roles", `LIST ROLES [OF role] [NORECURSIVE];`, `LIST ROLES;`, `\du is short for LIST ROLES.`},
	{"LIST PERMISSIONS", "list granted permissions",
		`LIST ALL PERMISSIONS | permission [ON resource] [OF role] [NORECURSIVE];`, `LIST ALL PERMISSIONS OF app;`, ""},
	{"SERVICE LEVEL", "give roles shares of a node, and a timeout",
		`CREATE SERVICE LEVEL [IF NOT EXISTS] name [WITH option AND …];
ALTER SERVICE LEVEL [IF EXISTS] name WITH option AND …;
DROP SERVICE LEVEL [IF EXISTS] name;
ATTACH SERVICE LEVEL name TO role;
DETACH SERVICE LEVEL FROM role;
LIST SERVICE LEVEL name;
LIST ALL [ATTACHED] SERVICE LEVELS;
LIST ATTACHED | EFFECTIVE SERVICE LEVEL OF role;`,
		`CREATE SERVICE LEVEL reports WITH shares = 200 AND timeout = 30s;`,
		"The options are shares (1 to 1000), timeout and workload_type ('interactive' or 'batch'). " +
			"USING TIMEOUT 5s overrides the timeout for one statement."},
}

const permissionList = "ALL, ALTER, AUTHORIZE, CREATE, DESCRIBE, DROP, EXECUTE, MODIFY, SELECT, SELECT_MASKED, UNMASK"

var referenceTopics = []topic{
	{"KEYS", "partition key, clustering key and static columns",
		`PRIMARY KEY (a)           a is the partition key
PRIMARY KEY (a, b, c)     a is the partition key; b, c the clustering key
PRIMARY KEY ((a, b), c)   a and b together are the partition key`,
		`CREATE TABLE weather (
  city text, day date, hour int, temp float, country text STATIC,
  PRIMARY KEY ((city, day), hour));`,
		"A STATIC column has one value for each partition."},
	{"WHERE", "the conditions of a CQL query",
		`column = value                for each partition key column
column IN (value, …)
clustering > value AND clustering <= value
(c1, c2) > (1, 'x')           several clustering columns together
token(key) > value            a token range
column CONTAINS value, column CONTAINS KEY value, column LIKE 'x%'`,
		`SELECT * FROM weather
WHERE city = 'York' AND day IN ('2024-05-01', '2024-05-02') AND hour >= 6;`,
		"From a driver, a condition on any other column requires an index or ALLOW FILTERING. The shell only warns. " +
			"Such a query reads every row that the key conditions select, which may be the whole table."},
	{"TYPES", "column types, with example values",
		`text ascii                     'it''s', $$it's$$
int bigint smallint tinyint    42
varint                         an integer of any size
float double decimal           1.5, 1e10; NaN, Infinity (not decimal)
boolean                        true
json                           '{"a": [1, 2]}'
uuid timeuuid                  6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47, now()
timestamp                      '2024-05-01 12:30:00+0200', ms since 1970
date time duration             '2024-05-01', '12:30:00.5', 1y2mo3d4h
inet blob                      '127.0.0.1', 0xcafe
list<t> set<t> map<k, v>       [1, 2]  {1, 2}  {'a': 1}
tuple<t, …> vector<float, n>   (1, 'a')  [0.1, 0.2]
frozen<t>                      a collection or user type as a single value
counter                        can only be incremented and decremented`, "", ""},
	{"LITERALS", "how to write values and names",
		`'text'  $$text$$  42  -1.5e3  true  null  0xcafe  1h30m  PT1H30M
6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47
[1, 2]  {1, 2}  {'k': 1}  (1, 'x')  {field: 1}  (int) 3`,
		`INSERT INTO customers (id, "name") VALUES (3, 'O''Brien');`,
		`Strings are in single quotes. Names are converted to lower case unless they are in "Double Quotes".`},
	{"FUNCTIONS", "the most common built-in functions",
		`CQL and SQL:
  count(*) min(x) max(x) sum(x) avg(x)
  writetime(column) ttl(column) token(key) now() uuid()
  toTimestamp(x) toDate(x) toUnixTimestamp(x) minTimeuuid(x) maxTimeuuid(x)
  CAST(x AS type)   a + b, a - b, a * b, a / b, a % b
SQL:
  median(x) stddev(x) string_agg(x, ',') array_agg(x) count(DISTINCT x)
  coalesce(a, b) nullif(a, b) round(x, digits) CASE WHEN … THEN … END
  lower(s) upper(s) length(s) substr(s, from, n) replace(s, a, b) a || b
  date_trunc('month', t) extract(year FROM t)`,
		`SELECT customer, count(*), sum(price) FROM orders GROUP BY customer;
SELECT upper(substr(item, 1, 3)), date_trunc('month', placed) FROM orders;`,
		"docs/reference/functions.md lists all functions. See also HELP OVER and HELP CREATE FUNCTION."},
	{"TTL", "make values expire (time to live)",
		`INSERT … USING TTL seconds;
UPDATE table USING TTL seconds SET …;
CREATE TABLE … WITH default_time_to_live = seconds;`,
		`SELECT ttl(price) FROM orders LIMIT 1;`, ""},
	{"KINDS", "the kinds of table, what each is for, and how to get it", kindsHelp(),
		`CREATE TABLE readings (
  sensor int, at timestamp, value double, PRIMARY KEY (sensor, at)
) WITH series = {'keep': '30d'};`,
		"A table can have several of these traits, but not all of them combine. \\d shows each table's kind and " +
			"options. See HELP OPTIONS, and \"Kinds of table\" in the manual."},
	{"OPTIONS", "table options for CREATE TABLE and ALTER TABLE",
		optionsHelp(),
		`ALTER TABLE orders WITH compression = {'class': 'ZstdCompressor'}
  AND default_time_to_live = 31536000;`,
		"The options memory, replicated and ordered, and CLUSTERING ORDER BY, cannot be altered.\n" +
			"After a change of compression, each node rewrites the table's SSTables in the background. LZ4Compressor, " +
			"the default, selects nodedb's own fast compression, not LZ4.\nCassandra's other options, such as compaction " +
			"and caching, are stored and shown, but have no effect."},
}

var commandTopics = []topic{
	{"HELP", "show help", `HELP [topic]`, `HELP CREATE TABLE`, ""},
	{"DESCRIBE", "show the schema",
		`DESCRIBE KEYSPACES | TABLES | TYPES | FUNCTIONS | AGGREGATES
DESCRIBE [ONLY] KEYSPACE [name]
DESCRIBE [TABLE | TYPE | INDEX | MATERIALIZED VIEW | FUNCTION] name
DESCRIBE [FULL] SCHEMA
DESCRIBE CLUSTER`, `DESCRIBE TABLE orders`,
		`DESC and \d are short forms. The output for a keyspace, table, type or view is the statement that creates it.`},
	{"CONSISTENCY", "set the consistency level",
		`CONSISTENCY [ANY | ONE | TWO | THREE | QUORUM | ALL | LOCAL_ONE |
  LOCAL_QUORUM | EACH_QUORUM | SERIAL | LOCAL_SERIAL]`, `CONSISTENCY QUORUM`,
		"The consistency level is how many replicas must answer. The default is LOCAL_QUORUM. " +
			"Without an argument, the command shows the current level."},
	{"SERIAL CONSISTENCY", "set the level of lightweight transactions",
		`SERIAL CONSISTENCY [SERIAL | LOCAL_SERIAL]`, `SERIAL CONSISTENCY LOCAL_SERIAL`, ""},
	{"PAGING", "pause after each page of a result", `PAGING [ON | OFF | rows]`, `PAGING 50`,
		"At ---MORE---, press Enter to continue or q to stop."},
	{"TRACING", "show the steps of each statement on each node", `TRACING [ON | OFF]`, `TRACING ON`, ""},
	{"EXPAND", "show rows vertically, one column on each line", `EXPAND [ON | OFF | AUTO]`, `EXPAND ON`,
		`AUTO, the default on a terminal, expands only tables that are too wide for it. \x is a short form.`},
	{"SOURCE", "run the statements in a file", `SOURCE 'file'`, `SOURCE 'schema.cql'`,
		"A statement that fails is reported with its line number, and ends the file and the files that run it. " +
			`After \set ON_ERROR_STOP off, the rest still runs. \i is a short form.`},
	{"VARIABLES", "use a value in several statements",
		`\set name value
\unset name
SELECT … AS name \gset
:'name'     the value as a string
:"name"     the value as a quoted name
:name       the value as it is, such as a number`,
		`\set who 'O''Brien'
INSERT INTO customers (id, name) VALUES (7, :'who');`,
		"Only variables that are set are replaced, and not in strings or comments. In a map, write {'key': :'name'}.\n" +
			`\set ON_ERROR_STOP off makes a script go on after an error.`},
	{"COPY", "export a table to CSV, or import a file",
		`COPY table [(column, …)] TO 'file' | STDOUT [WITH option = value AND …]
COPY table [(column, …)] FROM 'file' | STDIN [WITH option = value AND …]`,
		`COPY orders (customer, placed, item) TO 'orders.csv' WITH HEADER = true`,
		"Options: HEADER (false), DELIMITER (','), NULL (''), DATETIMEFORMAT (in UTC).\n" +
			"COPY TO: PAGESIZE, MAXROWS, BEGINTOKEN, ENDTOKEN.\n" +
			"COPY FROM: SKIPROWS, SKIPCOLS, SKIPUNKNOWN, KEEPSPACES, SKIPNULLS, OVERWRITE, RESUME, TTL, ERRFILE, MAXREJECTS, " +
			"MAXPARSEERRORS, FORMAT, SHEET, ENCODING, ESCAPE, DATES, DECIMAL, DECIMALSEP.\n\n" +
			"COPY FROM reads the same formats as nodedb load, and detects the options that you omit. It saves rejected " +
			"rows to a file, with the reasons. cqlsh's tuning options, such as CHUNKSIZE, are accepted and have no effect."},
	{"SHOW", "list tables and other objects, or show the version or a trace", `SHOW TABLES [FROM name] | ALL TABLES | VIEWS
SHOW DATABASES | KEYSPACES | SCHEMAS
SHOW COLUMNS FROM table | INDEXES FROM table
SHOW CREATE TABLE table | FUNCTIONS | TYPES     outside a database
SHOW ROLES | GRANTS [FOR role]
SHOW PROCESSLIST         the SQL queries that this node runs
SHOW VARIABLES           the node's settings; in a database, the session's
SHOW VERSION
SHOW HOST
SHOW SESSION trace-id
SHOW setting | ALL       with \language sql`, `SHOW VERSION`, ""},
	{"CLEAR", "clear the screen", `CLEAR`, "", ""},
	{"EXIT", "quit the shell", `EXIT, QUIT, \q or Ctrl-D`, "", ""},
}
