package settings

import (
	"fmt"
	"strconv"
	"strings"
)

// ServerVersion is the version of PostgreSQL that clients are told.
const ServerVersion = "15.0"

// The names of settings that code refers to.
const (
	TimeZone             = "TimeZone"
	SearchPath           = "search_path"
	Consistency          = "consistency"
	Language             = "language"
	AllowLostUpdates     = "allow_lost_updates"
	ApplicationName      = "application_name"
	ByteaOutput          = "bytea_output"
	ColumnNames          = "column_names"
	ClientEncoding       = "client_encoding"
	ClientMinMessages    = "client_min_messages"
	DefaultTablespace    = "default_tablespace"
	IntervalStyle        = "IntervalStyle"
	ListsAsArrays        = "lists_as_arrays"
	LockTimeout          = "lock_timeout"
	StatementTimeout     = "statement_timeout"
	IdleSessionTimeout   = "idle_session_timeout"
	IdleInTransaction    = "idle_in_transaction_session_timeout"
	ReadOnly             = "transaction_read_only"
	Isolation            = "transaction_isolation"
	Deferrable           = "transaction_deferrable"
	IsSuperuser          = "is_superuser"
	SessionAuthorization = "session_authorization"
)

// ISOIntervals is the IntervalStyle that writes P1DT2H.
const ISOIntervals = "iso_8601"

// Definition describes a setting.
type Definition struct {
	Name, Default string
	Type          string // as in pg_settings: bool, integer, enum or string
	Unit          string
	Description   string
	Reported      bool // clients are told of each change, by ParameterStatus

	// parse checks a value, and returns it as SHOW reports it. nil: the setting cannot be changed.
	parse          func(s *Session, value string) (string, error)
	changesResults bool
	custom         bool // the application's own, with a dot in its name
}

const noEffect = "Accepted for PostgreSQL's clients; it has no effect."

// All lists the settings.
var All = []Definition{
	{Name: AllowLostUpdates, Default: "off", Type: "bool", parse: boolean, changesResults: true,
		Description: "Whether READ COMMITTED overwrites a row that has changed since it was read, as PostgreSQL does."},
	setting(ApplicationName, "", "string", anyText, "The client's name for itself.").reported(),
	setting("block_size", "8192", "integer", nil, "PostgreSQL's page size, which some clients compute with."),
	setting(ByteaOutput, "hex", "enum", oneOf("hex", "escape"), "The text format of bytea in results."),
	setting("check_function_bodies", "on", "bool", boolean, noEffect),
	setting(ClientEncoding, "UTF8", "string", encoding, "The client's character set.").reported(),
	setting(ClientMinMessages, "notice", "enum",
		oneOf("debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"),
		"The lowest level of message that is sent to the client."),
	{Name: ColumnNames, Default: "expression", Type: "enum", parse: oneOf("expression", "postgresql"), changesResults: true,
		Description: "How result columns without an alias are named: by their expression, or as in PostgreSQL."},
	setting(Consistency, "LOCAL_QUORUM", "enum", consistencyLevel, "The consistency level of reads and writes."),
	setting("DateStyle", "ISO, MDY", "string", dateStyle, "The text format of dates.").reported(),
	setting("default_table_access_method", "heap", "string", only("heap"), noEffect),
	setting(DefaultTablespace, "", "string", anyText, "The tablespace of the tables that SQL's CREATE TABLE makes."),
	setting("default_"+Deferrable, "off", "bool", boolean, noEffect),
	setting("default_"+Isolation, readCommitted, "enum", isolation, "The isolation level of new transactions."),
	setting("default_"+ReadOnly, "off", "bool", boolean, "Whether new transactions refuse all writes.").reported(),
	setting("default_with_oids", "off", "bool", onlyOff, noEffect),
	setting("enable_seqscan", "on", "bool", boolean, noEffect),
	setting("escape_string_warning", "on", "bool", boolean, noEffect),
	setting("extra_float_digits", "1", "integer", floatDigits, "Floating-point numbers always have their shortest exact text."),
	timeout(IdleInTransaction, "Closes a connection that is idle in a transaction for this long."),
	timeout(IdleSessionTimeout, "Closes a connection that is idle outside a transaction for this long."),
	setting("in_hot_standby", "off", "bool", nil, "Every node accepts writes.").reported(),
	setting("integer_datetimes", "on", "bool", nil, "Times are integers in the binary format.").reported(),
	setting(IntervalStyle, "postgres", "enum", intervalStyle, "The text format of intervals in results.").reported(),
	setting(IsSuperuser, "off", "bool", nil, "Whether the session's role is a superuser.").reported(),
	setting("jit", "off", "bool", boolean, noEffect),
	setting(Language, "sql", "enum", oneOf("sql", "auto"), "With auto, CQL answers the queries that it can."),
	setting("lc_collate", "C.UTF-8", "string", nil, "Text is sorted by its bytes."),
	setting("lc_ctype", "C.UTF-8", "string", nil, "Upper and lower case follow Unicode."),
	setting("lc_messages", "C", "string", anyText, "Messages are always in English."),
	setting("lc_monetary", "C", "string", only("C"), "The locale of amounts of money."),
	setting("lc_numeric", "C", "string", only("C"), "The locale of numbers."),
	setting("lc_time", "C", "string", only("C"), "The locale of dates and times."),
	{Name: ListsAsArrays, Default: "off", Type: "bool", Description: "Whether SQL reads all stored lists and sets as arrays.",
		parse: boolean, changesResults: true},
	timeout(LockTimeout, "How long a statement waits for a lock; 0 means no limit."),
	setting("max_connections", strconv.Itoa(MaxConnections), "integer", nil, "The limit of a node's PostgreSQL port."),
	setting("max_identifier_length", "63", "integer", nil, "The length of name that PostgreSQL's clients may rely on."),
	setting("max_index_keys", "32", "integer", nil, "The number of key columns that PostgreSQL's clients may rely on."),
	setting("max_parallel_workers_per_gather", "2", "integer", count, noEffect),
	setting("password_encryption", "scram-sha-256", "enum", only("scram-sha-256"), "How a new password is stored."),
	setting("plan_cache_mode", "auto", "enum", oneOf("auto", "force_generic_plan", "force_custom_plan"), noEffect),
	setting("role", "none", "string", ownRole("none"), "A session cannot change its role."),
	setting("row_security", "on", "bool", boolean, noEffect),
	setting(SearchPath, "", "string", searchPath, "The keyspaces in which names without a keyspace are looked up."),
	setting("server_encoding", "UTF8", "string", nil, "The character set of stored text.").reported(),
	setting("server_version", ServerVersion, "string", nil, "The version of PostgreSQL that clients are told.").reported(),
	setting("server_version_num", versionNumber(ServerVersion), "integer", nil, "The same version as a number."),
	setting(SessionAuthorization, "", "string", ownRole(""), "The session's role.").reported(),
	setting("session_replication_role", "origin", "enum", replicationRole, "Foreign keys are always checked."),
	setting("standard_conforming_strings", "on", "bool", alwaysOn, "A backslash in '…' is no escape.").reported(),
	timeout(StatementTimeout, "Cancels a statement that takes longer."),
	setting("synchronize_seqscans", "on", "bool", boolean, noEffect),
	setting("synchronous_commit", "on", "enum", oneOf("on", "off", "local", "remote_write", "remote_apply"), noEffect),
	{Name: TimeZone, Default: "UTC", Type: "string", Description: "The time zone in which timestamps are read and shown.",
		Reported: true, parse: zoneName, changesResults: true},
	setting(Deferrable, "off", "bool", boolean, noEffect),
	setting(Isolation, readCommitted, "enum", isolation, "The isolation level of this transaction."),
	setting(ReadOnly, "off", "bool", boolean, "Whether this transaction refuses all writes."),
	setting("transaction_timeout", "0", "integer", only("0"), "A transaction has no time limit of its own."),
	setting("work_mem", "4MB", "string", anyText, noEffect),
	setting("xmloption", "content", "enum", oneOf("content", "document"), noEffect),
}

// MaxConnections is the limit of a node's PostgreSQL port.
const MaxConnections = 1024

func setting(name, value, kind string, parse func(*Session, string) (string, error), description string) Definition {
	return Definition{Name: name, Default: value, Type: kind, Description: description, parse: parse}
}

func timeout(name, description string) Definition {
	return Definition{Name: name, Default: "0", Type: "integer", Unit: "ms", Description: description, parse: duration}
}

func (d Definition) reported() Definition {
	d.Reported = true
	return d
}

// versionNumber converts 15.4 to 150004, and 9.4.26 to 90426.
func versionNumber(version string) string {
	var major, minor, patch int
	if n, _ := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); n < 3 {
		minor, patch = 0, minor
	}
	return strconv.Itoa(major*10000 + minor*100 + patch)
}

var byName = map[string]*Definition{}

func init() {
	for i := range All {
		byName[strings.ToLower(All[i].Name)] = &All[i]
	}
}

// Find returns the definition of a setting, or nil. The name's case does not matter. Any name with a dot is a setting
// of the application's own.
func Find(name string) *Definition {
	name = strings.ToLower(name)
	if d := byName[name]; d != nil {
		return d
	}
	if dot := strings.Index(name, "."); dot > 0 && dot < len(name)-1 && len(name) <= maxName {
		return &Definition{Name: name, Type: "string", parse: anyText, custom: true}
	}
	return nil
}
