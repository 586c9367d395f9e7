package sql

func init() {
	arrays := functionDocs[0]
	arrays.title = "Arrays"
	arrays.note = "Stored lists and sets are accepted as arrays. See [Arrays and JSON](arrays-and-json.md)."
	arrays.functions = [][2]string{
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
	}
	json := arrays
	json.title = "JSON"
	json.note = "The `json` forms keep the text as written, and the `jsonb` forms normalize it. " +
		"See [Arrays and JSON](arrays-and-json.md) for the operators."
	json.functions = [][2]string{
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
		{"json_object_keys(json) → rows\njsonb_object_keys(jsonb) → rows", "One row for each key."},
		{"jsonb_set(jsonb, path, value[, create]) → jsonb", "Replaces the value at a path, or adds it unless `create` is false."},
		{"jsonb_insert(jsonb, path, value[, after]) → jsonb", "Inserts a value before or after an element, or under a new key."},
		{"json_strip_nulls(json) → json\njsonb_strip_nulls(jsonb) → jsonb", "Removes the members that are null, at all levels."},
		{"jsonb_pretty(jsonb) → text", "Indented text."},
		{"jsonb_contains(a, b) → boolean\njsonb_contained(a, b) → boolean", "Same as `@>` and `<@`."},
		{"jsonb_exists(jsonb, key) → boolean\njsonb_exists_any(jsonb, keys) → boolean\njsonb_exists_all(jsonb, keys) → boolean",
			"Same as the `?` operators, for drivers that take `?` for a bind parameter."},
	}
	functionDocs = append(functionDocs, arrays, json)
}
