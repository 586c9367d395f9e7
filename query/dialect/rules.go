package dialect

// Rule is one way in which a statement has PostgreSQL's meaning instead of Cassandra's. Table describes each.
type Rule uint8

// The rules of statements depend on the client, and on the database that its session has entered. A plan carries them.
const (
	SQLFirst Rule = iota
	SQLFallback
	SQLDefinitions
	SQLWrites
	PostgresTypes
	NoUpserts
	SQLComments
	SQLTimestamps
	TransactionTime
	PaddedCharacters
	PostgresColumnNames
	PostgresInput
	PostgresFunctionErrors
	TruncatedNames

	// The rules of tables depend only on the table's keyspace: see Rule.In and Rule.On.

	SQLDefinitionsFirst
	Transactional
	TransactionalDDL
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
	Microseconds
	ExactTypes
	EqualZerosInCQL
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
	allSessions  = append([]Client{{Shell, Auto}, {Postgres, Auto}}, sqlSessions...)
	postgresPort = []Client{{Postgres, Auto}, {Postgres, SQL}}
)

// Table has all rules. It generates docs/reference/dialects.md, and TestEveryDialectRule in package sqlsession runs each
// rule for each client in each namespace.
//
// An INSERT overwrites a row unless StrictWrites holds for its table, and either SQL has read it or NoUpserts holds.
// Drivers lack SQLWrites because they put writes into batches, route them by key, and retry them.
var Table = [...]Row{
	SQLFirst: {choseSQL, Keyspace, "SQL answers a `SELECT`, and writes may have PostgreSQL's syntax",
		"CQL answers what it can"},
	SQLFallback: {fallsBack, Keyspace, "SQL runs the writes and DDL that only it can read, and a query that lacks " +
		"`ALLOW FILTERING`. With `auto`, an `UPDATE` or `DELETE` requires a complete primary key", "CQL's refusal stands"},
	SQLDefinitions: {speaksSQL, Keyspace, "any DDL that CQL refuses is read as PostgreSQL's, in any keyspace",
		"only in schemas and databases, or by the rule above"},
	SQLWrites: {sqlSessions, Keyspace, "a write that is valid in both languages runs as SQL, and reports its row count",
		"it runs as CQL"},
	PostgresTypes: {postgresPort, Keyspace, "computed values have PostgreSQL's types: `1 + 1` is an `integer`",
		"numbers have 64 bits"},
	NoUpserts: {sqlSessions, Database, "on a transactional table, a write with CQL's syntax, such as `USING TTL`, is " +
		"strict too, also with `IF` and in a CQL batch or transaction",
		"CQL's `INSERT` overwrites, with a warning in a schema or database, and its `UPDATE` creates the row"},
	SQLComments: {allSessions, Database, "`//` inside a statement is a syntax error",
		"it begins a comment, with a warning to PostgreSQL clients"},
	SQLTimestamps: {sqlSessions, Database, "a query with CQL's syntax, such as `PER PARTITION LIMIT`, " +
		"returns timestamps", "a database's timestamps are microseconds in a `bigint`"},
	TransactionTime: {everyone, Database, "`now()` is the start of the transaction, in microseconds",
		"the start of the statement, in milliseconds"},
	PaddedCharacters: {everyone, Database, "`char(n)` is padded in results and for `LIKE`",
		"it has no trailing spaces"},
	PostgresColumnNames: {everyone, Database, "computed columns have PostgreSQL's names by default",
		"they are named by their text"},
	PostgresInput: {everyone, Database, "SQL reads a text as PostgreSQL does: `'0x41'` is a `bytea` of four bytes",
		"CQL's forms count too: `'0x41'` is one byte, and `'20240102030405'` counts milliseconds"},
	PostgresFunctionErrors: {everyone, Database, "an unknown function gets PostgreSQL's error message",
		"it gets CQL's"},
	TruncatedNames: {sqlSessions, Database, "a name is truncated to 63 bytes, unless something has the whole name",
		"it is kept whole"},

	SQLDefinitionsFirst: {everyone, Schema, "DDL that is valid in both languages has PostgreSQL's meaning",
		"it has CQL's"},
	Transactional: {everyone, Schema, "new tables are transactional by default",
		"they require `transactional_mode`"},
	TransactionalDDL: {everyone, Schema, "`ROLLBACK` undoes `CREATE TABLE`",
		"it takes effect at once"},
	StrictWrites: {everyone, Schema, "SQL's writes are strict: `INSERT` refuses a key that a transactional table has, " +
		"and `UPDATE` creates no row", "`INSERT` overwrites, and `UPDATE` of constants by key creates the row"},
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
	EqualZeros: {everyone, Schema, "`-0` equals `0` in keys that SQL writes, and in `CHECK`",
		"they differ"},
	DependentViews: {everyone, Schema, "a view follows the renaming of its table",
		"the renaming is refused"},
	QuotedNames: {everyone, Schema, "tables, indexes, views, sequences and enums can have any name in double quotes",
		"only letters, digits and underscores"},
	Microseconds: {everyone, Database, "new timestamp columns keep microseconds, and are `bigint` to CQL",
		"they keep milliseconds"},
	ExactTypes: {everyone, Database, "new `json`, `interval` and `inet` columns keep values as PostgreSQL does",
		"`json` is `jsonb`, an interval has one sign, and `::ffff:10.0.0.1` is `10.0.0.1`"},
	EqualZerosInCQL: {everyone, Database, "CQL too writes and finds `-0` as `0` in keys and unique columns",
		"they differ in CQL"},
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
