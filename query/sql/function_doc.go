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

// eachOf writes the same signature for several functions.
func eachOf(names, signature string) string {
	return strings.Join(strings.Fields(names), signature+"\n") + signature
}

// functionDocs are the sections of the reference, in their order.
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
		{"string_agg(value[, separator]) → text",
			"Joins the values. The default separator is a comma. Blobs with a blob separator give a blob."},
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
	{"Statistical and bitwise aggregates", "The functions of two arguments ignore a row in which either is NULL.", [][2]string{
		{"stddev_samp(number) → decimal or double", "Sample standard deviation."},
		{"stddev_pop(number) → decimal or double", "Population standard deviation."},
		{"var_samp(number) → decimal or double", "Sample variance."},
		{"var_pop(number) → decimal or double", "Population variance."},
		{"covar_samp(y, x) → double", "Sample covariance."},
		{"covar_pop(y, x) → double", "Population covariance."},
		{"corr(y, x) → double", "Pearson correlation coefficient."},
		{"regr_slope(y, x) → double\nregr_intercept(y, x) → double", "Slope and intercept of the least-squares line."},
		{"regr_r2(y, x) → double", "Coefficient of determination."},
		{"regr_count(y, x) → bigint", "Number of rows."},
		{"regr_avgx(y, x) → double\nregr_avgy(y, x) → double", "Mean of `x` or of `y`."},
		{"regr_sxx(y, x) → double\nregr_syy(y, x) → double\nregr_sxy(y, x) → double",
			"Sums of the squares, or of the products, of the deviations from the means."},
		{"bit_and(integer) → same type\nbit_or(integer) → same type\nbit_xor(integer) → same type",
			"Bitwise AND, OR or exclusive OR of all values."},
	}},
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
		{"host(inet) → text", "The address without a netmask."},
		{"md5(text_or_blob) → text", "MD5 hash in hexadecimal."},
		{"substr(text, start[, length]) → text", "Like `substring`, but it never takes a pattern."},
		{"bit_length(text_or_blob) → int", "Number of bits."},
		{"initcap(text) → text", "Converts the first letter of each word to upper case, and the others to lower case."},
		{"translate(text, from, to) → text", "Replaces each character of `from` with its counterpart in `to`, or removes it."},
		{"overlay(text, new, start[, length]) → text", "Replaces a part. Also `overlay(text PLACING new FROM start FOR length)`."},
		{"ascii(text) → int", "Code point of the first character."},
		{"chr(code) → text", "Character with that code point."},
		{"to_hex(integer) → text", "Hexadecimal digits."},
		{"format(template, value, …) → text", "Fills in `%s` (text), `%I` (identifier) and `%L` (literal), as in `%2$-10s`."},
		{"quote_ident(text) → text", "Quotes a name, if SQL requires that."},
		{"quote_literal(value) → text", "Quotes a value as a string constant."},
		{"quote_nullable(value) → text", "Like `quote_literal`, but returns the text `NULL` for NULL."},
	}},
	{"Regular expressions", "Patterns and flags are PostgreSQL's, without back references. The flag `i` ignores case, `n` makes " +
		"newlines special, and `g` finds all matches. `start` and `n` count from 1.", [][2]string{
		{"regexp_like(text, pattern[, flags]) → boolean", "Whether the pattern matches anywhere. Also the operators `~` and `~*`."},
		{"regexp_match(text, pattern[, flags]) → text[]", "Groups of the first match, or NULL."},
		{"regexp_matches(text, pattern[, flags]) → rows of text[]", "Groups of the first match, or of each match."},
		{"regexp_replace(text, pattern, replacement[, start, n, flags]) → text",
			"Replaces the first match, match `n`, or all with the flag `g`. The flags may also directly follow the replacement. " +
				"`\\1` is the first group, and `\\&` the match."},
		{"regexp_count(text, pattern[, start, flags]) → int", "Number of matches."},
		{"regexp_substr(text, pattern[, start, n, flags, group]) → text", "Match `n`, or NULL. Also `substring(text FROM pattern)`."},
		{"regexp_instr(text, pattern[, start, n, end, flags, group]) → int", "Position of match `n`, or after it if `end` is 1; or 0."},
		{"regexp_split_to_array(text, pattern[, flags]) → text[]", "Parts between the matches."},
		{"regexp_split_to_table(text, pattern[, flags]) → rows of text", "Parts between the matches."},
		{"similar_to_escape(pattern[, escape]) → text", "The regular expression for a pattern of `SIMILAR TO`."},
		{"regexp_extract(text, pattern) → text", "First match, or an empty text. As in DuckDB, the pattern has RE2's syntax."},
	}},
	{"Blobs", "`||`, `length`, `substring`, `overlay`, `position` and `trim` also accept blobs, and count bytes.", [][2]string{
		{"encode(blob, format) → text", "Encodes as `hex`, `base64` or `escape`."},
		{"decode(text, format) → blob", "Reverses `encode`."},
		{"convert_to(text, encoding) → blob", "Bytes of a text in `UTF8` or `LATIN1`."},
		{"convert_from(blob, encoding) → text", "Reverses `convert_to`."},
		{"sha224(blob) → blob\nsha256(blob) → blob\nsha384(blob) → blob\nsha512(blob) → blob", "SHA-2 hash."},
		{"digest(text, algorithm) → blob\ndigest(blob, algorithm) → blob",
			"Hash by `md5`, `sha1`, `sha224`, `sha256`, `sha384` or `sha512`, as in pgcrypto."},
		{"hmac(text, key, algorithm) → blob\nhmac(blob, key, algorithm) → blob", "HMAC by one of the algorithms of `digest`."},
		{"get_byte(blob, n) → int\nget_bit(blob, n) → int", "Byte or bit number `n`, from 0."},
		{"set_byte(blob, n, value) → blob\nset_bit(blob, n, value) → blob", "Replaces a byte or bit."},
		{"bit_count(blob) → bigint", "Number of bits that are set."},
	}},
	{"Numbers", "Integers and decimals stay exact. [Numbers](sql.md#numbers) has the result types on each port.", [][2]string{
		{"abs(number) → same type", "Absolute value. Also `@ number`."},
		{"sign(number) → number", "-1, 0 or 1."},
		{"round(number[, places]) → number",
			"Rounds to the nearest value. Halves go away from zero; for a double without `places`, to the even number."},
		{"trunc(number[, places]) → number", "Rounds toward zero."},
		{"floor(number[, places]) → number", "Rounds down."},
		{"ceil(number[, places]) → number", "Rounds up."},
		{"mod(a, b) → number", "Remainder of a division. Also `a % b`."},
		{"div(a, b) → decimal", "Quotient, rounded toward zero."},
		{"gcd(a, b) → number", "Greatest common divisor."},
		{"lcm(a, b) → number", "Least common multiple."},
		{"factorial(integer) → decimal", "Product of 1 to the integer."},
		{"scale(decimal) → int", "Number of digits after the point."},
		{"min_scale(decimal) → int", "Number of digits after the point, without trailing zeros."},
		{"trim_scale(decimal) → decimal", "Removes trailing zeros after the point."},
		{"width_bucket(number, low, high, count) → int",
			"Number of the histogram bucket, from 1. Numbers outside the range give 0 or `count` + 1. " +
				"An array of lower bounds can replace the last three arguments."},
		{"power(base, exponent) → decimal or double", "Raises to a power. Also `base ^ exponent`."},
		{"sqrt(number) → decimal or double", "Square root."},
		{"cbrt(number) → double", "Cube root."},
		{"exp(number) → decimal or double", "e raised to the number."},
		{"ln(number) → decimal or double", "Natural logarithm."},
		{"log(a[, b]) → decimal or double", "Base-10 logarithm of `a`, or the logarithm of `b` to the base `a`."},
		{"log10(number) → decimal or double", "Base-10 logarithm."},
		{"log2(number) → double", "Base-2 logarithm."},
		{"sin(angle) → double\ncos(angle) → double\ntan(angle) → double\ncot(angle) → double",
			"Trigonometric functions, in radians."},
		{"asin(number) → double\nacos(number) → double\natan(number) → double", "Their inverses."},
		{"sind(angle) → double\ncosd(angle) → double\ntand(angle) → double\ncotd(angle) → double",
			"Trigonometric functions, in degrees."},
		{"asind(number) → double\nacosd(number) → double\natand(number) → double", "Their inverses."},
		{"atan2(y, x) → double\natan2d(y, x) → double", "Angle of the point (x, y), in radians or in degrees."},
		{"sinh(number) → double\ncosh(number) → double\ntanh(number) → double", "Hyperbolic functions."},
		{"asinh(number) → double\nacosh(number) → double\natanh(number) → double", "Their inverses."},
		{"radians(degrees) → double", "Converts degrees to radians."},
		{"degrees(radians) → double", "Converts radians to degrees."},
		{"pi() → double", "The constant π."},
		{"random() → double", "Random number, at least 0 and below 1."},
		{"gen_random_uuid() → uuid", "Random UUID (version 4)."},
	}},
	{"Dates and times", "[Dates and times](dates-and-times.md) describes the types, time zones, units and formats. " +
		"A function of a `timestamptz` uses the session's time zone.", [][2]string{
		{"current_timestamp([digits]) → timestamptz\nstatement_timestamp() → timestamptz\ntransaction_timestamp() → timestamptz",
			"Time at which the statement began."},
		{"localtimestamp([digits]) → timestamp\ncurrent_date() → date\ncurrent_time([digits]) → time\nlocaltime([digits]) → time",
			"The same time on the clocks of the session's zone."},
		{"clock_timestamp() → timestamptz", "Current time, which advances while the statement runs."},
		{"timezone(zone, timestamp) → timestamp",
			"Also `timestamp AT TIME ZONE zone`. Converts a `timestamptz` to the zone's local time, or the reverse."},
		{"extract(field, value) → decimal\ndate_part(field, value) → double",
			"Field of a timestamp, date, time or interval. Also `extract(field FROM value)`."},
		{"year(value) → bigint\nquarter(value) → bigint\nmonth(value) → bigint\nweek(value) → bigint\n" +
			"day(value) → bigint\nhour(value) → bigint\nminute(value) → bigint\nsecond(value) → bigint",
			"Short forms of `extract`, without fractions."},
		{"date(timestamp) → date", "Date of a timestamp."},
		{"date_trunc(unit, timestamp[, zone]) → timestamp", "Start of the unit that contains the timestamp. It also truncates intervals."},
		{"date_bin(stride, timestamp, origin) → timestamp", "Start of the stride that contains the timestamp, counted from `origin`."},
		{"time_bucket(width, timestamp[, zone]) → timestamp", "Start of the bucket that contains the timestamp. " +
			"Buckets are aligned in the time zone, or else in UTC. With two integers, it rounds the second down to a multiple of the first."},
		{"date_diff(unit, start, end) → bigint", "Number of unit boundaries between two timestamps."},
		{"age(end, start) → interval", "Difference in years, months, days and time. With one argument, `end` is today."},
		{"overlaps(start1, end1, start2, end2) → boolean",
			"Whether two periods overlap. Also `(start1, end1) OVERLAPS (start2, end2)`. An end may be an interval."},
		{"isfinite(value) → boolean", "False for `'infinity'` and `'-infinity'`."},
		{"justify_hours(interval) → interval\njustify_days(interval) → interval\njustify_interval(interval) → interval",
			"Turns each 24 hours into a day, each 30 days into a month, or both."},
		{"make_date(year, month, day) → date\nmake_time(hour, minute, seconds) → time\n" +
			"make_timestamp(year, month, day, hour, minute, seconds) → timestamp\n" +
			"make_timestamptz(year, month, day, hour, minute, seconds[, zone]) → timestamptz", "Builds a value from its fields."},
		{"make_interval(years, months, weeks, days, hours, mins, secs) → interval",
			"Builds an interval. Arguments default to 0 and may be named: `make_interval(days => 3)`."},
		{"from_unixtime(seconds) → timestamptz", "Converts seconds since 1970."},
		{"to_timestamp(value[, format]) → timestamptz", "Converts seconds since 1970, or reads a text by a format."},
		{"to_date(text, format) → date", "Reads a date, as in `to_date('02.01.2024', 'DD.MM.YYYY')`."},
		{"to_char(value, format) → text",
			"Formats a timestamp, an interval or a number, as in `'YYYY-MM-DD HH24:MI:SS'` or `'FM9,990.00'`."},
		{"to_number(text, format) → decimal", "Reads a number, as in `to_number('1,234.50', '9,999.99')`."},
	}},
	{"Time series", "[SQL for time series](sql-time-series.md) has examples. `first(value, time)` and `last(value, time)` are " +
		"synonyms of `min_by` and `max_by`.", [][2]string{
		{"time_bucket_gapfill(width, time[, zone][, start[, finish]]) → timestamp",
			"Like `time_bucket`. In GROUP BY, it adds a row of NULLs for each bucket that a series lacks."},
		{"locf(value[, before]) → same type", "Replaces a NULL by the last value before it, or else by `before`."},
		{"interpolate(number) → double", "Replaces a NULL by the point on the straight line between the values around it."},
		{"increase(number, time) → double", "Aggregate: how much a counter rose. A fall counts as a reset to zero."},
		{"rate(number, time) → double", "Aggregate: `increase`, divided by the seconds from the first value to the last."},
	}},
	{"Table functions", "These functions are used in FROM and in select lists.", [][2]string{
		{"unnest(array) → rows", "One row for each element."},
		{"generate_series(first, last[, step]) → rows",
			"Numbers or timestamps from `first` to `last`. Timestamps require an interval as `step`."},
	}},
	{"PostgreSQL compatibility", "psql and drivers call these functions.", [][2]string{
		{"format_type(oid, modifier) → text", "PostgreSQL name of a type."},
		{"pg_table_is_visible(oid) → boolean", "Whether a table is in the session's keyspace; true if none is selected."},
	}},
	{"Subtotals", "See [ROLLUP, CUBE and GROUPING SETS](sql-queries.md#subtotals).", [][2]string{
		{"grouping(key, …) → int", "A bit for each key that is not in the grouping set of the row. The last key is bit 0."},
	}},
	{"Arrays", "Stored lists and sets are accepted as arrays. See [Arrays and JSON](arrays-and-json.md).", [][2]string{
		{"cardinality(array) → int", "Number of elements."},
		{"array_length(array, dimension) → int\narray_lower(array, dimension) → int\narray_upper(array, dimension) → int\n" +
			"array_ndims(array) → int\narray_dims(array) → text", "Length and bounds of dimension 1. NULL for an empty array."},
		{"array_append(array, value) → array\narray_prepend(value, array) → array\narray_cat(array, array) → array",
			"Joins arrays and elements, as `||` does."},
		{"array_remove(array, value) → array\narray_replace(array, value, replacement) → array",
			"Removes or replaces all elements that equal the value, which may be NULL."},
		{"array_position(array, value[, start]) → int\narray_positions(array, value) → int[]",
			"First subscript, or all subscripts, of a value."},
		{"trim_array(array, n) → array", "Removes the last `n` elements."},
		{"array_fill(value, lengths) → array", "Repeats a value, as in `array_fill(0, ARRAY[3])`."},
		{"array_to_string(array, separator[, null_text]) → text", "Joins the elements. NULLs are skipped without `null_text`."},
		{"string_to_array(text, separator[, null_text]) → text[]", "Splits a text; into characters if the separator is NULL."},
		{"generate_subscripts(array, dimension[, reverse]) → rows", "One row for each subscript."},
	}},
	{"JSON", "The `json` forms keep the text as written, and the `jsonb` forms normalize it. " +
		"See [Arrays and JSON](arrays-and-json.md) for the operators.", [][2]string{
		{"to_json(value) → json\nto_jsonb(value) → jsonb", "Converts any value. Rows, maps and user types become objects."},
		{"row_to_json(row[, pretty]) → json\narray_to_json(array[, pretty]) → json", "`to_json` with optional line breaks."},
		{"json_build_array(value, …) → json\njsonb_build_array(value, …) → jsonb", "Builds an array."},
		{"json_build_object(key, value, …) → json\njsonb_build_object(key, value, …) → jsonb", "Builds an object."},
		{"json_object(keys[, values]) → json\njsonb_object(keys[, values]) → jsonb",
			"Builds an object from two arrays of text, or from one with keys and values in turn."},
		{"json_agg(value) → json\njsonb_agg(value) → jsonb", "Aggregate: collects values in an array."},
		{"json_object_agg(key, value) → json\njsonb_object_agg(key, value) → jsonb", "Aggregate: collects pairs in an object."},
		{"json_typeof(json) → text\njsonb_typeof(jsonb) → text", "`object`, `array`, `string`, `number`, `boolean` or `null`."},
		{"json_array_length(json) → int\njsonb_array_length(jsonb) → int", "Number of elements."},
		{"json_extract_path(json, step, …) → json\njsonb_extract_path(jsonb, step, …) → jsonb", "Same as `#>`."},
		{"json_extract_path_text(json, step, …) → text\njsonb_extract_path_text(jsonb, step, …) → text", "Same as `#>>`."},
		{"json_array_elements(json) → rows\njsonb_array_elements(jsonb) → rows\njson_array_elements_text(json) → rows\n" +
			"jsonb_array_elements_text(jsonb) → rows", "One row for each element, in the column `value`."},
		{"json_each(json) → rows\njsonb_each(jsonb) → rows\njson_each_text(json) → rows\njsonb_each_text(jsonb) → rows",
			"One row for each member, in the columns `key` and `value`."},
		{"json_to_record(json) → row\njsonb_to_record(jsonb) → row\njson_to_recordset(json) → rows\njsonb_to_recordset(jsonb) → rows",
			"An object, or an array of objects, as the columns that follow in FROM: `AS x (a int, b text)`."},
		{"json_populate_record(base, json) → row\njsonb_populate_record(base, jsonb) → row\n" +
			"json_populate_recordset(base, json) → rows\njsonb_populate_recordset(base, jsonb) → rows",
			"The same with the columns of `base`, which is `NULL::table` or a row. A missing member keeps the value in `base`."},
		{"json_object_keys(json) → rows\njsonb_object_keys(jsonb) → rows", "One row for each key."},
		{"jsonb_set(jsonb, path, value[, create]) → jsonb", "Replaces the value at a path, or adds it unless `create` is false."},
		{"jsonb_insert(jsonb, path, value[, after]) → jsonb", "Inserts a value before or after an element, or under a new key."},
		{"json_strip_nulls(json) → json\njsonb_strip_nulls(jsonb) → jsonb", "Removes the members that are null, at all levels."},
		{"jsonb_pretty(jsonb) → text", "Indented text."},
		{"jsonb_contains(a, b) → boolean\njsonb_contained(a, b) → boolean", "Same as `@>` and `<@`."},
		{"jsonb_exists(jsonb, key) → boolean\njsonb_exists_any(jsonb, keys) → boolean\njsonb_exists_all(jsonb, keys) → boolean",
			"Same as the `?` operators, for drivers that take `?` for a bind parameter."},
	}},
	{"PostgreSQL's catalog", "A `table` is a name or an OID. See [PostgreSQL's catalog](postgresql-catalog.md).", [][2]string{
		{"pg_typeof(value) → regtype", "PostgreSQL's name of a value's type."},
		{"format_type(oid, modifier) → text\noidvectortypes(oids) → text", "Name of a type, or of several."},
		{eachOf("to_regclass to_regtype to_regproc to_regprocedure to_regnamespace to_regrole", "(name) → OID"),
			"Like a cast, but NULL for an unknown name."},
		{"parse_ident(name[, strict]) → text[]", "Parts of a qualified name."},
		{"obj_description(oid[, catalog]) → text\ncol_description(oid, column_number) → text\n" +
			"shobj_description(oid, catalog) → text", "Comment of an object, a column or a database."},
		{"pg_sequence_last_value(sequence) → bigint", "`last_value` of `pg_sequences`."},
		{"pg_get_viewdef(table[, pretty]) → text", "Query of a view."},
		{"pg_get_indexdef(oid[, column_number, pretty]) → text\npg_get_constraintdef(oid[, pretty]) → text",
			"Definition of an index or a constraint."},
		{"pg_get_expr(expression, oid[, pretty]) → text", "Text of a default or a check."},
		{eachOf("pg_get_functiondef pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_result", "(oid) → text"),
			"Definition of a user-defined function in CQL, or a part of its signature."},
		{"pg_get_userbyid(oid) → text", "Name of a role."},
		{eachOf("pg_table_is_visible pg_function_is_visible pg_type_is_visible pg_collation_is_visible pg_operator_is_visible "+
			"pg_opfamily_is_visible pg_ts_config_is_visible pg_ts_dict_is_visible pg_ts_parser_is_visible "+
			"pg_ts_template_is_visible pg_opclass_is_visible pg_conversion_is_visible pg_statistics_obj_is_visible",
			"(oid) → boolean"),
			"Whether the object is in the search path."},
		{eachOf("has_table_privilege has_any_column_privilege has_schema_privilege has_database_privilege has_function_privilege "+
			"has_sequence_privilege pg_has_role", "([role, ]object, privileges) → boolean") +
			"\nhas_column_privilege([role, ]table, column, privileges) → boolean",
			"Whether a role has one of the privileges."},
		{"acldefault(kind, owner) → text[]\naclexplode(acl) → rows", "An owner's access control list; the privileges in such a list."},
		{eachOf("pg_table_size pg_relation_size pg_total_relation_size", "(table) → bigint") + "\npg_database_size(database) → bigint",
			"Estimated bytes on this node, without indexes."},
		{"pg_blocking_pids(pid) → int[]", "The sessions for whose locks a session waits."},
		{"pg_size_pretty(bytes) → text", "A size with a unit, such as `12 MB`."},
		{"pg_encoding_to_char(number) → text\npg_char_to_encoding(name) → int", "Converts between an encoding's number and name."},
		{"pg_client_encoding() → text\ngetdatabaseencoding() → text", "`UTF8`."},
		{"pg_get_keywords() → rows", "The words that `quote_ident` quotes."},
		{"pg_options_to_table(options) → rows\n_pg_expandarray(array) → rows", "Names and values; elements and their positions."},
		{eachOf("pg_get_triggerdef pg_get_ruledef pg_get_partkeydef pg_get_partition_constraintdef pg_get_statisticsobjdef "+
			"pg_get_statisticsobjdef_columns pg_get_function_sqlbody pg_stat_get_numscans pg_indexes_size "+
			"pg_tablespace_location pg_relation_is_publishable pg_is_other_temp_schema pg_is_in_recovery "+
			"pg_partition_ancestors", "(…)"),
			"NULL, false, zero or nothing: nodedb has no such objects or statistics. Tools call these functions."},
	}},
	{"Sequences and enums", "See [Sequences](sql-ddl.md#sequences) and [Enums](sql-ddl.md#enums).", [][2]string{
		{"nextval(sequence) → bigint", "Takes the next number."},
		{"currval(sequence) → bigint", "The number that this session took last from the sequence."},
		{"lastval() → bigint", "The number that this session took last from any sequence."},
		{"setval(sequence, number[, called]) → bigint", "Has the sequence go on after the number, or with it if `called` is false."},
		{"pg_get_serial_sequence(table, column) → text", "Name of the sequence that belongs to a column, or NULL."},
		{"nodedb_default(keyspace, table, column) → blob", "Evaluates a column's default, and returns it in CQL's binary " +
			"format. It requires `MODIFY` on the table. `nodedb load` gets generated keys from it."},
		{"enum_range(value) → array", "The labels of the value's enum, in their order."},
	}},
	{"Sessions", "See [PostgreSQL sessions](postgresql-sessions.md). " +
		"Outside the PostgreSQL port, all settings have their defaults.", [][2]string{
		{"current_user() → text\nsession_user() → text\ncurrent_role() → text",
			"Role of the session. Without logins, the user that the client named, or `anonymous`. The parentheses are optional."},
		{"current_database() → text\ncurrent_catalog() → text", "Database that the client named at login, or `nodedb`."},
		{"current_schema() → text", "First keyspace on the search path that exists, or NULL."},
		{"current_schemas(implicit boolean) → text[]", "Keyspaces on the search path that exist; with true, also `pg_catalog`."},
		{"current_setting(name [, missing_ok]) → text", "Value of a setting. With missing_ok, NULL if there is no such setting."},
		{"set_config(name, value, is_local) → text", "Changes a setting as `SET` or `SET LOCAL` does. Only on the PostgreSQL port."},
		{"pg_my_temp_schema() → oid", "The schema of the session's temporary tables, or 0."},
		{"pg_backend_pid() → int", "Number of the PostgreSQL connection; 0 on other ports."},
		{"pg_cancel_backend(pid) → boolean",
			"Cancels the statement of a connection to the same node. Requires that connection's role, or a superuser."},
		{"pg_sleep(seconds) → void", "Waits, at most until the query times out."},
		{"pg_advisory_lock(key [, key]) → void\npg_advisory_lock_shared(key [, key]) → void",
			"Waits for an advisory lock, and keeps it until it is unlocked as often, or the session ends. A key is a bigint, or two ints."},
		{"pg_advisory_xact_lock(key [, key]) → void\npg_advisory_xact_lock_shared(key [, key]) → void",
			"The same, until the transaction ends."},
		{"pg_try_advisory_lock(key [, key]) → boolean\npg_try_advisory_lock_shared(key [, key]) → boolean\n" +
			"pg_try_advisory_xact_lock(key [, key]) → boolean\npg_try_advisory_xact_lock_shared(key [, key]) → boolean",
			"The same without waiting: false if another session has the lock."},
		{"pg_advisory_unlock(key [, key]) → boolean\npg_advisory_unlock_shared(key [, key]) → boolean",
			"Releases a session's lock once; false if the session does not have it."},
		{"pg_advisory_unlock_all() → void", "Releases all advisory locks of the session."},
		{"version() → text", "PostgreSQL version that nodedb reports."},
	}},
}
