package sql

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
)

// FunctionDocs describes all built-in functions of SQL, for docs/reference/functions.md. A test compares it with the
// registries.
func FunctionDocs() (topics []plan.FunctionTopic) {
	for _, t := range functionDocs {
		topic := plan.FunctionTopic{Title: t.title, Note: t.note}
		for _, f := range t.functions {
			topic.Functions = append(topic.Functions, plan.FunctionDoc{Signatures: f[0], Description: f[1] + synonymsOf(f[0])})
		}
		topics = append(topics, topic)
	}
	return topics
}

// synonymsOf returns a sentence with the other names of a function, or "" if it has none.
func synonymsOf(signature string) string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(synonyms)) {
		if strings.HasPrefix(signature, synonyms[name]+"(") && name != "median" { // which has other arguments
			names = append(names, "`"+name+"`")
		}
	}
	if names == nil {
		return ""
	}
	return " Synonyms: " + strings.Join(names, ", ") + "."
}

var functionDocs = []struct {
	title, note string
	functions   [][2]string // signatures and description
}{
	{"Aggregates", "Aggregates ignore NULLs, and accept DISTINCT, ORDER BY, FILTER and OVER.", [][2]string{
		{"count(value) → bigint", "Number of non-NULL values. `count(*)` counts rows."},
		{"sum(number) → bigint, decimal or double", "Sum. Integers and decimals are added exactly."},
		{"avg(number) → decimal or double", "Mean."},
		{"min(value) → same type", "Smallest value."},
		{"max(value) → same type", "Largest value."},
		{"min_by(value, key) → type of value", "Value of the row with the smallest key."},
		{"max_by(value, key) → type of value", "Value of the row with the largest key."},
		{"any_value(value) → same type", "Any one of the values."},
		{"bool_and(boolean) → boolean", "True if all values are true."},
		{"bool_or(boolean) → boolean", "True if any value is true."},
		{"string_agg(value[, separator]) → text", "Joins the values. The default separator is a comma. Blobs with a blob separator give a blob."},
		{"array_agg(value) → array", "Collects the values in an array, NULLs too."},
		{"approx_count_distinct(value) → bigint", "Estimated number of distinct values (HyperLogLog)."},
		{"median(number) → double", "Middle value, interpolated."},
		{"percentile_cont(number, fraction) → double",
			"Interpolated percentile, for a fraction from 0 to 1 or an array of them. It also accepts WITHIN GROUP."},
		{"percentile_disc(value, fraction) → same type",
			"First value at or above the percentile. It also accepts WITHIN GROUP."},
		{"mode(value) → same type", "Most frequent value."},
		{"ts_change_count(value, time) → bigint", "Number of times the value changes, in the order of `time`."},
	}},
	{"Statistical and bitwise aggregates", statisticsNote, statisticsDocs},
	{"Window functions", "These functions require OVER.", [][2]string{
		{"row_number() → bigint", "Number of the row in its partition, from 1."},
		{"rank() → bigint", "Rank, with gaps after ties."},
		{"dense_rank() → bigint", "Rank, without gaps."},
		{"percent_rank() → double", "(rank - 1) / (rows - 1)."},
		{"cume_dist() → double", "Fraction of the rows that precede or tie with this row."},
		{"ntile(buckets) → bigint", "Number of the row's bucket, from 1, with buckets of nearly equal size."},
		{"lag(value[, offset[, default]]) → same type", "Value `offset` rows before this row (1 by default)."},
		{"lead(value[, offset[, default]]) → same type", "Value `offset` rows after this row (1 by default)."},
		{"first_value(value) → same type", "Value in the first row of the frame."},
		{"last_value(value) → same type", "Value in the last row of the frame."},
		{"nth_value(value, n) → same type", "Value in row `n` of the frame."},
	}},
	{"Conditionals", "", [][2]string{
		{"coalesce(value, …) → common type", "First argument that is not NULL."},
		{"nullif(a, b) → common type", "NULL if the arguments are equal, otherwise `a`."},
		{"least(value, …) → common type", "Smallest argument, ignoring NULLs."},
		{"greatest(value, …) → common type", "Largest argument, ignoring NULLs."},
	}},
	{"Text", "Positions and lengths count characters, from 1.", [][2]string{
		{"length(text) → int", "Number of characters."},
		{"octet_length(text_or_blob) → int", "Number of bytes."},
		{"lower(text) → text", "Converts to lower case."},
		{"upper(text) → text", "Converts to upper case."},
		{"concat(value, …) → text", "Joins the arguments, ignoring NULLs."},
		{"concat_ws(separator, value, …) → text", "Joins the arguments with a separator, ignoring NULLs."},
		{"substring(text, start[, length]) → text", "Part of a text. Also `substring(text FROM start FOR length)`."},
		{"left(text, n) → text", "First `n` characters; for a negative `n`, all but the last ones."},
		{"right(text, n) → text", "Last `n` characters; for a negative `n`, all but the first ones."},
		{"trim(text[, characters]) → text", "Removes spaces, or the given characters, from both ends."},
		{"ltrim(text[, characters]) → text", "Trims the start only."},
		{"rtrim(text[, characters]) → text", "Trims the end only."},
		{"lpad(text, length[, fill]) → text", "Pads on the left to `length`, or truncates a longer text."},
		{"rpad(text, length[, fill]) → text", "Pads on the right to `length`, or truncates a longer text."},
		{"strpos(text, part) → int", "Position of `part`, or 0. Also `position(part IN text)`."},
		{"starts_with(text, prefix) → boolean", "Whether the text starts with `prefix`."},
		{"ends_with(text, suffix) → boolean", "Whether the text ends with `suffix`."},
		{"contains(text, part) → boolean", "Whether the text contains `part`."},
		{"replace(text, old, new) → text", "Replaces every occurrence of `old`."},
		{"repeat(text, n) → text", "Repeats the text `n` times."},
		{"reverse(text) → text", "Reverses the characters."},
		{"split_part(text, delimiter, n) → text", "Field number `n` after splitting at `delimiter`."},
		{"md5(text_or_blob) → text", "MD5 hash in hexadecimal."},
	}},
	{"Numbers", numbersNote, numberDocs},
	{"Dates and times", timeDocsNote, timeDocs},
	{"Time series", seriesDocsNote, seriesDocs},
	{"Table functions", "These functions are used in FROM and in select lists.", [][2]string{
		{"unnest(array) → rows", "One row for each element."},
		{"generate_series(first, last[, step]) → rows",
			"Numbers or timestamps from `first` to `last`. Timestamps require an interval as `step`."},
	}},
	{"PostgreSQL compatibility", "psql and drivers call these functions.", [][2]string{
		{"format_type(oid, modifier) → text", "PostgreSQL name of a type."},
		{"pg_table_is_visible(oid) → boolean", "Whether a table is in the session's keyspace; true if none is selected."},
		{"pg_get_userbyid(oid) → text\npg_get_expr(expression, oid) → text", "Always NULL: tables have no owners, and columns have no defaults."},
	}},
}
