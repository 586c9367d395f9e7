package plan

// FunctionTopic is a section of docs/reference/functions.md.
type FunctionTopic struct {
	Title, Note string
	Functions   []FunctionDoc
}

// FunctionDoc describes one built-in function: each line of Signatures is "name(arguments) → result", with optional
// arguments in brackets.
type FunctionDoc struct{ Signatures, Description string }

// FunctionDocs describes all built-in functions of CQL. A test compares it with the registries.
func FunctionDocs() []FunctionTopic { return functionDocs }

var functionDocs = []FunctionTopic{
	{"Aggregates", "Aggregates ignore nulls.", []FunctionDoc{
		{"count(value) → bigint", "Number of non-null values. `count(*)` counts rows."},
		{"min(value) → same type", "Smallest value."},
		{"max(value) → same type", "Largest value."},
		{"sum(number) → same type", "Sum. An overflow is an error; cast to `bigint` or `varint` first."},
		{"avg(number) → same type", "Mean. For drivers, the mean of integers is truncated; cast to `double` first."},
	}},
	{"Tokens and cell metadata", "", []FunctionDoc{
		{"token(partition_key, …) → bigint", "Murmur3 token of a partition key, with one argument for each of its columns. In an ordered table it is the beginning of the key."},
		{"writetime(column) → bigint", "Write timestamp in microseconds since 1970. A list of them for a non-frozen collection."},
		{"maxwritetime(column) → bigint", "Newest write timestamp of a value or of a collection's elements."},
		{"ttl(column) → int", "Seconds until the value expires, or null if it has no TTL. A list for a non-frozen collection."},
		{"row_writetime(key_column) → bigint",
			"Write timestamp of the row itself, which `INSERT` sets. Null if the row exists only through its values."},
		{"row_ttl(key_column) → int", "Seconds that are left of the TTL of the row's `INSERT`, or null."},
	}},
	{"Time and UUIDs", "Times are in UTC. Names also work without underscores, as in `toTimestamp` and `minTimeuuid`.", []FunctionDoc{
		{"now() → timeuuid\ncurrent_timeuuid() → timeuuid", "New time-based UUID."},
		{"uuid() → uuid", "New random UUID."},
		{"log_shard() → int\nlog_sequence() → bigint", "Shard and number of the next row of a log table: the defaults of its hidden key."},
		{"current_timestamp() → timestamp", "Current date and time on the coordinator."},
		{"current_date() → date", "Current date."},
		{"current_time() → time", "Current time of day."},
		{"min_timeuuid(timestamp) → timeuuid", "Smallest timeuuid of that millisecond, for range conditions."},
		{"max_timeuuid(timestamp) → timeuuid", "Largest timeuuid of that millisecond, for range conditions."},
		{"to_timestamp(value) → timestamp", "Converts a `timeuuid` or `date`."},
		{"to_date(value) → date", "Converts a `timeuuid` or `timestamp`."},
		{"to_unix_timestamp(value) → bigint", "Milliseconds since 1970 of a `timeuuid`, `timestamp` or `date`."},
		{"dateof(timeuuid) → timestamp", "Older name of `to_timestamp`."},
		{"unixtimestampof(timeuuid) → bigint", "Older name of `to_unix_timestamp`."},
		{"floor(value, duration[, start]) → timestamp, date or time",
			"Rounds a time down to a multiple of `duration`, counted from `start` or from 1970. It can be used in GROUP BY."},
	}},
	{"Numbers", "The result has the type of the argument.", []FunctionDoc{
		{"abs(number) → same type", "Absolute value."},
		{"exp(number) → same type", "e raised to the number."},
		{"log(number) → same type", "Natural logarithm."},
		{"log10(number) → same type", "Base-10 logarithm."},
		{"round(number) → same type", "Nearest whole number."},
	}},
	{"Collections", "", []FunctionDoc{
		{"collection_count(collection) → int", "Number of elements of a list, set or map."},
		{"collection_min(list_or_set) → element", "Smallest element."},
		{"collection_max(list_or_set) → element", "Largest element."},
		{"collection_sum(list_or_set) → element", "Sum of numeric elements."},
		{"collection_avg(list_or_set) → element", "Mean of numeric elements. Only the CQL of drivers accepts integers and decimals, and drops the fraction."},
		{"map_keys(map) → set", "Keys of a map."},
		{"map_values(map) → list", "Values of a map."},
	}},
	{"Vectors", "A higher similarity means closer vectors. Both vectors must have the same dimension.", []FunctionDoc{
		{"similarity_cosine(vector, vector) → float", "(1 + cosine of the angle) / 2. An all-zero vector is an error."},
		{"similarity_dot_product(vector, vector) → float", "(1 + dot product) / 2."},
		{"similarity_euclidean(vector, vector) → float", "1 / (1 + squared distance)."},
		{"random_float_vector(dimension, min, max) → vector", "Vector of random floats. `dimension` must be a literal."},
	}},
	{"JSON and blobs", "Names also work without underscores, as in `toJson` and `textAsBlob`.", []FunctionDoc{
		{"to_json(value) → text", "Value as JSON."},
		{"to_dynamodb_json(item) → text", "A json value in DynamoDB's typed JSON, which keeps sets and binary values apart."},
		{"from_json(text) → column type", "Parses JSON as the type of the column that receives it. It cannot be selected."},
		{"TYPE_as_blob(value) → blob", "Serialized bytes of a value. TYPE is a scalar type, as in `int_as_blob`."},
		{"blob_as_TYPE(blob) → TYPE", "Reads serialized bytes as a scalar type, as in `blob_as_text`."},
	}},
	{"Masking", "These functions work in a SELECT, and as a column's mask with MASKED WITH.", []FunctionDoc{
		{"mask_null(value) → same type", "Always null."},
		{"mask_default(value) → same type", "Fixed value of the type, such as `****` or 0."},
		{"mask_replace(value, replacement) → same type", "Always `replacement`."},
		{"mask_inner(text, begin, end[, padding]) → text", "Hides all but the first `begin` and last `end` characters."},
		{"mask_outer(text, begin, end[, padding]) → text", "Hides the first `begin` and last `end` characters."},
		{"mask_hash(value[, algorithm]) → blob", "Hash of the value: SHA-256 by default, or MD5, SHA-1, SHA-224, SHA-384 or SHA-512."},
	}},
}
