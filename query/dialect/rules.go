package dialect

// Rule is one way in which a statement has PostgreSQL's meaning instead of Cassandra's. Table describes each.
type Rule uint8

// The rules of statements depend on the client, and on the database that its session has entered. They decide what the
// client may send and how results look, but never what is stored or which rows match. A plan carries them.
const (
	SQLFirst Rule = iota
	SQLFallback
	SQLDefinitions
	SQLWrites
	SQLComments
	PostgresTypes
	SQLTimestamps
	PostgresNames
	TruncatedNames

	// The rules of tables depend only on the table's keyspace: see Rule.In and Rule.On.

	SQLDefinitionsFirst
	Transactional
	StrictWrites
	NotNullRows
	MovableKeys
	EmptyKeys
	Constraints
	SortedIndexes
	DeclaredOrder
	SQLColumnTypes
	EqualZeros
	DependentViews
	QuotedNames
	SQLConstants
	PostgresCasts
	PostgresInput
	TransactionTime
	PaddedCharacters
	Microseconds
	ExactTypes
	KeyOrder
	Collations
	DeclaredNames
	LastingSequences
	CopiedTypes
	Privileges
	FixedViews

	FirstOfTables = SQLDefinitionsFirst
)

// Row says where a rule holds, and what it means to users.
type Row struct {
	Clients       []Client
	From          Namespace // the first namespace in which it holds
	With, Without string
}

var (
	everyone     = append([]Client{{Driver, Auto}, {Direct, Auto}}, speaksSQL...)
	fallsBack    = append([]Client{{Direct, Auto}, {Shell, Auto}}, choseSQL...)
	speaksSQL    = append([]Client{{Shell, Auto}, {Postgres, Auto}}, choseSQL...)
	choseSQL     = append([]Client{{Driver, SQL}, {Direct, SQL}}, sqlSessions...)
	sqlSessions  = []Client{{Shell, SQL}, {Postgres, SQL}}
	postgresPort = []Client{{Postgres, Auto}, {Postgres, SQL}}
)

// Table has all rules. It generates docs/reference/dialects.md, and TestEveryDialectRule in package sqlsession runs each
// rule for each client in each namespace.
//
// Drivers lack SQLWrites because they put writes into batches, route them by key, and retry them.
var Table = [...]Row{
	SQLFirst: {choseSQL, Keyspace, "SQL answers a `SELECT`, and writes may have PostgreSQL's syntax",
		"CQL answers what it can"},
	SQLFallback: {fallsBack, Keyspace, "SQL runs the writes and DDL that only it can read, and a query that lacks " +
		"`ALLOW FILTERING`. With `auto`, an `UPDATE` or `DELETE` requires a complete primary key", "CQL's refusal stands"},
	SQLDefinitions: {speaksSQL, Keyspace, "any DDL that CQL refuses is read as PostgreSQL's, in any keyspace",
		"only in schemas and databases, or by the rule above"},
	SQLWrites: {sqlSessions, Keyspace, "`UPDATE` and `DELETE` report their row count, and a value that SQL refuses is an error",
		"a write that is valid CQL has no result"},
	SQLComments: {speaksSQL, Keyspace, "`//` inside a statement is a syntax error", "it begins a comment"},
	PostgresTypes: {postgresPort, Keyspace, "computed values have PostgreSQL's types: `1 + 1` is an `integer`",
		"integers have 64 bits"},
	SQLTimestamps: {sqlSessions, Database, "a query with CQL's syntax, such as `PER PARTITION LIMIT`, " +
		"returns timestamps", "a database's timestamps are microseconds in a `bigint`"},
	PostgresNames: {everyone, Database, "computed columns have PostgreSQL's names, and unknown functions its error message",
		"they have CQL's"},
	TruncatedNames: {sqlSessions, Database, "a name is truncated to 63 bytes, unless something has the whole name",
		"it is kept whole"},

	SQLDefinitionsFirst: {everyone, Schema, "DDL that is valid in both languages has PostgreSQL's meaning",
		"it has CQL's"},
	Transactional: {everyone, Schema, "new tables are transactional by default",
		"they require `transactional_mode`"},
	StrictWrites: {everyone, Schema, "`INSERT` refuses a key that a transactional table has, and `UPDATE` creates no row, " +
		"unless they have `USING UPSERT`", "`INSERT` overwrites, and `UPDATE` of constants by key creates the row"},
	NotNullRows: {everyone, Schema, "on a transactional table or with `IF`, `NOT NULL` also holds for the row that " +
		"CQL's `UPDATE`, TTL or timestamp leaves", "it refuses only the nulls that a statement writes"},
	MovableKeys: {everyone, Schema, "`UPDATE` can change a primary key",
		"it is refused"},
	EmptyKeys: {everyone, Schema, "a partition key can be the empty text or `bytea`",
		"it is refused"},
	Constraints: {everyone, Schema, "tables can have foreign keys, any `CHECK`, and indexes of expressions",
		"only `UNIQUE` and simple rules of columns"},
	SortedIndexes: {everyone, Schema, "indexes are sorted, and serve ranges and `ORDER BY`",
		"they serve equalities"},
	DeclaredOrder: {everyone, Schema, "`SELECT *` and `INSERT` go by the declared order of columns",
		"by the key, then by name"},
	SQLColumnTypes: {everyone, Schema, "`float` has 64 bits, `timestamp` has no time zone, and lists are arrays",
		"they are CQL's types"},
	EqualZeros: {everyone, Schema, "`-0` equals `0` in keys and in `CHECK`",
		"they differ"},
	DependentViews: {everyone, Schema, "a view follows the renaming of its table",
		"the renaming is refused"},
	QuotedNames: {everyone, Schema, "tables, indexes, views, sequences and enums can have any name in double quotes",
		"only letters, digits and underscores"},
	SQLConstants: {everyone, Schema, "a constant has SQL's value in CQL too: `7/2` is 3, and `'20240102'` is a date in 2024",
		"it has CQL's, and a write that would run as SQL is refused if the two differ"},
	PostgresCasts: {everyone, Schema, "`real` is computed in 32 bits, `round` of an integer is a `double precision`, and " +
		"`::timestamp` ignores an offset", "`real` is computed in 64 bits, `round` keeps integers, and the offset counts"},
	PostgresInput: {everyone, Database, "SQL reads a text as PostgreSQL does: `'0x41'` is a `bytea` of four bytes",
		"CQL's forms count too: `'0x41'` is one byte, and `'20240102030405'` counts milliseconds"},
	TransactionTime: {everyone, Database, "`now()` is the start of the transaction, in microseconds",
		"the start of the statement, in milliseconds"},
	PaddedCharacters: {everyone, Database, "`char(n)` is padded in results and for `LIKE`",
		"it has no trailing spaces"},
	Microseconds: {everyone, Database, "new timestamp columns keep microseconds, and are `bigint` to CQL",
		"they keep milliseconds"},
	ExactTypes: {everyone, Database, "new `json`, `interval` and `inet` columns keep values as PostgreSQL does",
		"`json` is `jsonb`, an interval has one sign, and `::ffff:10.0.0.1` is `10.0.0.1`"},
	KeyOrder: {everyone, Database, "the primary key serves ranges and `ORDER BY`",
		"only its clustering columns do"},
	Collations: {everyone, Database, "a column can have the collation of a language",
		"only an expression can"},
	DeclaredNames: {everyone, Database, "keys, constraints, indexes and sequences keep their own names and definitions",
		"some are derived from the table"},
	LastingSequences: {everyone, Database, "a serial column's sequence outlives `DROP DEFAULT` and `SET DEFAULT`",
		"it goes with the default"},
	CopiedTypes: {everyone, Database, "`CREATE TABLE … AS` keeps enums, lengths and precisions",
		"its columns accept any value of the underlying type"},
	Privileges: {everyone, Database, "new objects have owners, and `GRANT` gives only PostgreSQL's privileges",
		"creators and grantees get CQL's permissions, such as `MODIFY`"},
	FixedViews: {everyone, Database, "a view keeps the columns of `*` and the instants of its literals, and follows " +
		"the renaming of a column", "`*` gains new columns, a literal is in the reader's time zone, and the renaming is refused"},
}
