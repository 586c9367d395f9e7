package sql

func init() {
	session := functionDocs[0]
	session.title = "Sessions"
	session.note = "See [PostgreSQL sessions](postgresql-sessions.md). Outside the PostgreSQL port, all settings have their defaults."
	session.functions = [][2]string{
		{"current_user() → text\nsession_user() → text\ncurrent_role() → text",
			"Role of the session. Without logins, the user that the client named, or `anonymous`. The parentheses are optional."},
		{"current_database() → text\ncurrent_catalog() → text", "Database that the client named at login, or `nodedb`."},
		{"current_schema() → text", "First keyspace on the search path that exists, or NULL."},
		{"current_schemas(implicit boolean) → text[]", "Keyspaces on the search path that exist; with true, also `pg_catalog`."},
		{"current_setting(name [, missing_ok]) → text", "Value of a setting. With missing_ok, NULL if there is no such setting."},
		{"set_config(name, value, is_local) → text", "Changes a setting as `SET` or `SET LOCAL` does. Only on the PostgreSQL port."},
		{"pg_backend_pid() → int", "Number of the PostgreSQL connection; 0 on other ports."},
		{"pg_cancel_backend(pid) → boolean",
			"Cancels the statement of a connection to the same node. Requires that connection's role, or a superuser."},
		{"pg_sleep(seconds) → void", "Waits, at most until the query times out."},
		{"pg_advisory_unlock_all() → void", "Does nothing, because nodedb has no advisory locks. Connection pools call it."},
		{"version() → text", "PostgreSQL version that nodedb reports."},
	}
	functionDocs = append(functionDocs, session)
}
