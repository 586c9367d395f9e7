package oracle

import (
	"math/rand/v2"
	"strings"
)

// drawJSON draws a document with few distinct keys and scalars, so that operators often find something.
func drawJSON(r *rand.Rand, depth int) string {
	kind := r.IntN(5)
	if depth == 0 || kind == 0 {
		return pick(r, "1", "1.0", "2", "-0.50", "1e2", "12E-3", `"a"`, `"b"`, `""`, `"é\n\u00e9\"\/"`, "true", "false", "null", "null")
	}
	var children []string
	for range r.IntN(4) {
		child := drawJSON(r, depth-1)
		if kind > 2 {
			child = pick(r, `"a"`, `"a"`, `"b"`, `"\u0062"`, `"ab"`, `"0"`, `""`) + pick(r, ":", " : ") + child
		}
		children = append(children, child)
	}
	body := strings.Join(children, pick(r, ",", ", "))
	if kind > 2 {
		return "{" + body + pick(r, "}", " } ")
	}
	return pick(r, "[", " [ ") + body + "]"
}

func arraysOf(element generator) generator {
	return func(r *rand.Rand) string {
		var list []string
		for range r.IntN(5) {
			list = append(list, element(r))
		}
		return "{" + strings.Join(list, ",") + "}"
	}
}

func init() {
	document := func(r *rand.Rand) string { return drawJSON(r, 1+r.IntN(3)) }
	values["json"], values["jsonb"] = either(documents, document, document, document), either(documents, document, document, document)
	values["_int4"] = arraysOf(oneOf("1", "1", "2", "3", "-2", "0", "NULL"))
	values["_text"] = either(values["_text"], arraysOf(oneOf("a", "a", "b", "ab", "0", "1", "-1", `""`, `"a b"`, `"x\"\\"`, "NULL")))
	values["key"], values["path"] = oneOf("a", "b", "ab", "0", "1", ""), arraysOf(oneOf("a", "a", "b", "0", "1", "-1", "-4", "5"))
	values["sign"] = oneOf("=", "<>", "<", "<=", ">", ">=")
	values["quantifier"], values["patterns"] = oneOf("ANY", "ALL"), arraysOf(oneOf("a%", "%b%", "_", "%", "NULL"))
	values["literal"] = func(r *rand.Rand) (s string) {
		for range r.IntN(6) {
			s += pick(r, "a", "a", ",", ",", " ", `"`, `"b c"`, `\`, "null", `\,`)
		}
		return pick(r, "{", "{", " { ", "") + s + pick(r, "}", "}", " } ", "}x", "")
	}

	template("array-syntax", "({_int4})[{small:raw}]", "({_text})[{small:raw}:{small:raw}]", "({_int4})[:{small:raw}]",
		"({_int4})[{small:raw}:]", "{small:raw} {sign:raw} {quantifier:raw} ({_int4})", "{text} LIKE {quantifier:raw} ({patterns})",
		"SELECT n {sign:raw} {quantifier:raw} (a) FROM (VALUES (1, {_int4}), (NULL, {_int4}), (3, {_int4})) t(n, a)",
		"ARRAY[{int4}, {int8}, NULL]", "ARRAY[{text}, {text}]", "ARRAY[{numeric}, {int4}]::text", "ARRAY[{bool}]::text",
		"ARRAY[{bytea}]", "{literal}::text[]", "{_int4}::numeric[]", "{_float8}::int[]")
	template("json-syntax", "{jsonb} -> {key}", "{json} ->> {key}", "{jsonb} #>> {path}", "{json} #> {path}", "{jsonb} #- {path}",
		"{jsonb} - {key}", "{jsonb} ? {key}", "({jsonb})[{key}]", "({jsonb})[{small:raw}]", "{jsonb} -> {small:raw}")
	// The list of differences explains array_agg of arrays.
	template("array_agg", "SELECT array_agg(a), array_agg(b ORDER BY b DESC), array_agg(DISTINCT a) "+
		"FROM (VALUES ({int4}, {text}), ({int4}, {text}), (NULL, NULL), ({int4}, {text})) t(a, b)",
		"SELECT array_agg({numeric} / 3), array_agg(1e30), json_agg({numeric} / 7), array_agg({float8}), array_agg({bool})",
		"SELECT array_agg({timestamp}), array_agg({interval}), array_agg({date}), array_agg({uuid}), array_agg({bytea})")
	template("array_fill", "array_fill({int4}, ARRAY[{small:raw} + 2])")
	template("row_to_json", "SELECT row_to_json(t) FROM (SELECT {int4} a, {text} \"B\", {_text} c, {json} d, {jsonb} e) t")
	for _, name := range []string{"to_json", "to_jsonb"} {
		template(name, name+"({text}::text)", name+"({numeric})", name+"({float8})", name+"({_text})", name+"({timestamptz})",
			name+"({timestamp})", name+"({date})", name+"({interval})", name+"({bytea})", name+"({json})", name+"({jsonb})")
	}
	for _, prefix := range []string{"json", "jsonb"} {
		name := prefix + "_build_object"
		template(name, name+"({key}, {int4}, {key}, {json})", name+"({small:raw}, {_text}, {key}, {bool})", name+"({text}, {jsonb})")
		argument(prefix+"_extract_path", 1, values["key"])
		argument(prefix+"_extract_path_text", 1, values["key"])
	}
	excuse("the columns come from the statement; see cases/records.txt", "json*_to_record*", "json*_populate_record*")
	argument("jsonb_set", 1, values["path"])
	argument("jsonb_insert", 1, values["path"])
	argument("jsonb_exists", 1, values["key"])
}
