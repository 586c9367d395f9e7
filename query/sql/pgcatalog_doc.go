package sql

import "strings"

// eachOf writes the same signature for several functions.
func eachOf(names, signature string) string {
	return strings.Join(strings.Fields(names), signature+"\n") + signature
}

func init() {
	topic := functionDocs[0]
	topic.title, topic.functions = "PostgreSQL's catalog", catalogDocs
	topic.note = "A `table` is a name or an OID. See [PostgreSQL's catalog](postgresql-catalog.md)."
	functionDocs = append(functionDocs, topic)
}

var catalogDocs = [][2]string{
	{"pg_typeof(value) → regtype", "PostgreSQL's name of a value's type."},
	{"format_type(oid, modifier) → text", "Name of a type."},
	{eachOf("to_regclass to_regtype to_regproc to_regprocedure to_regnamespace to_regrole", "(name) → OID"),
		"Like a cast, but NULL for an unknown name."},
	{"parse_ident(name[, strict]) → text[]", "Parts of a qualified name."},
	{"obj_description(oid[, catalog]) → text\ncol_description(oid, column_number) → text", "Comment of a table or a column."},
	{"pg_get_viewdef(table[, pretty]) → text", "Query of a view."},
	{"pg_get_indexdef(oid[, column_number, pretty]) → text\npg_get_constraintdef(oid[, pretty]) → text",
		"Definition of an index, a primary key or a check."},
	{"pg_get_expr(expression, oid[, pretty]) → text", "Text of a default or a check."},
	{eachOf("pg_get_functiondef pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_result", "(oid) → text"),
		"Definition of a user-defined function in CQL, or a part of its signature."},
	{"pg_get_userbyid(oid) → text", "Name of a role."},
	{eachOf("pg_table_is_visible pg_function_is_visible pg_type_is_visible pg_collation_is_visible pg_operator_is_visible "+
		"pg_opclass_is_visible pg_conversion_is_visible pg_statistics_obj_is_visible", "(oid) → boolean"),
		"Whether the object is in the search path."},
	{eachOf("has_table_privilege has_any_column_privilege has_schema_privilege has_database_privilege has_function_privilege "+
		"pg_has_role", "([role, ]object, privileges) → boolean") + "\nhas_column_privilege([role, ]table, column, privileges) → boolean",
		"Whether a role has one of the privileges."},
	{"acldefault(kind, owner) → text[]\naclexplode(acl) → rows", "An owner's access control list; the privileges in such a list."},
	{eachOf("pg_table_size pg_relation_size pg_total_relation_size", "(table) → bigint") + "\npg_database_size(database) → bigint",
		"Estimated bytes on this node, without indexes."},
	{"pg_size_pretty(bytes) → text", "A size with a unit, such as `12 MB`."},
	{"pg_encoding_to_char(number) → text\npg_char_to_encoding(name) → int", "Converts between an encoding's number and name."},
	{"pg_client_encoding() → text\ngetdatabaseencoding() → text", "`UTF8`."},
	{"pg_get_keywords() → rows", "The words that `quote_ident` quotes."},
	{"pg_options_to_table(options) → rows\n_pg_expandarray(array) → rows", "Names and values; elements and their positions."},
	{eachOf("pg_get_triggerdef pg_get_ruledef pg_get_partkeydef pg_get_partition_constraintdef pg_get_statisticsobjdef "+
		"pg_get_statisticsobjdef_columns pg_get_function_sqlbody pg_get_serial_sequence pg_stat_get_numscans pg_indexes_size "+
		"shobj_description pg_tablespace_location pg_relation_is_publishable pg_is_other_temp_schema pg_is_in_recovery "+
		"pg_my_temp_schema pg_partition_ancestors", "(…)"),
		"NULL, false, zero or nothing: nodedb has no such objects or statistics. Tools call these functions."},
}
