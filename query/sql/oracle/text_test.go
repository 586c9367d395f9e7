package oracle

import (
	"math/rand/v2"
	"strings"
)

// several draws up to most parts and joins them.
func several(most int, part generator) generator {
	return func(r *rand.Rand) string {
		var all strings.Builder
		for range 1 + r.IntN(most) {
			all.WriteString(part(r))
		}
		return all.String()
	}
}

func drawPattern(r *rand.Rand) string {
	atom := pick(r, "a", "b", "ab", "o", "l", "é", ".", " ", ",", `\w`, `\W`, `\d`, `\s`, `\S`, "[a-c]", "[^a]", "[[:upper:]]",
		"[[:alpha:]_]", "(a)", "(b|c)", "(a|ab)", `(\w+)`, "(?:bc)", "(l+)")
	if r.IntN(20) == 0 {
		return "(.*?)"
	}
	if strings.HasPrefix(atom, "(") {
		return atom + pick(r, "", "", "", "?")
	}
	return pick(r, "", "", "", "", "", "^", `\m`, `\y`, `\Y`, "(?=a)", "(?<!b)") + atom +
		pick(r, "", "", "", "*", "+", "?", "{2}", "{1,2}") + pick(r, "", "", "", "", "", "$", `\M`, "|", "(?!c)")
}

func init() {
	values["pattern"] = either(several(3, drawPattern), several(2, drawPattern), oneOf("", `\b`, "(?i)A"))
	values["any_pattern"] = either(values["pattern"], oneOf("(", "a**", "[z-a]", `a\`, `\j`, "[a", "a{3,2}"))
	values["like"] = several(4, oneOf("%", "%", "_", "a", "b", "c", "A", "é", `\_`, `\%`, "!%", "o"))
	values["similar"] = several(4, oneOf("%", "%", "_", "a", "b", "(a|b)", "c*", "[a-c]+", ".", `#"`, `\d`, "^"))
	subjects := either(values["text"], values["text"], oneOf("a\nb\nab", "a cat, a Cat", "ab12 cd345", "éa aé a"))
	flags := oneOf("", "", "i", "g", "g", "gi", "n", "p", "w", "x", "q", "s", "z")
	for _, name := range strings.Fields("regexp_like regexp_match regexp_matches regexp_replace regexp_count regexp_substr " +
		"regexp_instr regexp_split_to_array regexp_split_to_table") {
		argument(name, 0, subjects)
		argument(name, 1, values["pattern"])
	}
	for _, name := range strings.Fields("regexp_match regexp_matches regexp_split_to_array regexp_split_to_table") {
		argument(name, 2, flags)
	}
	argument("regexp_like", 2, oneOf("", "i", "n", "x", "z")) // the list of differences explains g
	argument("regexp_replace", 2, oneOf("", "X", `[\&]`, `\1\2`, `\\`, `$1\x`))
	argument("regexp_replace(text,text,text,text)", 3, flags)
	argument("regexp_replace", 5, flags)
	argument("regexp_count", 3, flags)
	argument("regexp_substr", 4, flags)
	argument("regexp_instr", 4, oneOf("0", "1", "0", "1", "2"))
	argument("regexp_instr", 5, flags)
	argument("similar_to_escape", 0, values["similar"])
	argument("similar_to_escape", 1, oneOf("#", `\`, ""))
	argument("substring(text,text)", 1, values["pattern"])
	argument("substring(text,text,text)", 1, values["similar"])
	argument("substring(text,text,text)", 2, oneOf("#"))
	template("like", "{text} LIKE {like}", "{text} NOT LIKE {like} ESCAPE '!'", "{text} ILIKE {like}", "{text} SIMILAR TO {similar}",
		"{text} ~ {any_pattern}", "{text} !~* {pattern}")
	argument("format", 0, several(2, oneOf("%s", "%I", "%L", "%%", "%1$s", "%5s|", "%-5L|", "%2$s", "-", "%d", "%")))
	argument("encode", 1, oneOf("hex", "base64", "escape", "HEX", "other"))
	argument("decode", 0, oneOf("", "61", "6", "YWJj", "YQ==", "61 62", `a\\b\001`, `\9`, "é"))
	argument("decode", 1, oneOf("hex", "base64", "escape"))
	values["encoding"] = oneOf("UTF8", "utf-8", "LATIN1")
	template("convert_to", "convert_to({text}, {encoding})")
	template("convert_from", "convert_from({bytea}, {encoding})")
	template("pg_size_pretty", "pg_size_pretty({int8})")
	argument("chr", 0, either(between(1, 300), oneOf("0", "55296", "128512", "1114112")))
	argument("quote_ident", 0, either(values["text"], oneOf("select", "name", "user", "_a1", `a"b`)))
	argument("parse_ident", 0, oneOf("a", "A.b", `"A b".c`, ` a . "x""y" `, "a.", "1", "a(int)", `""`))
	excuse("it is from an extension; see cases/digests.txt", "digest", "hmac")
	own("regexp_extract", "ends_with", "contains", "nodedb_default")
	excuse("the result depends on the catalog; see cases/catalog.txt", "pg_get_*", "pg_*_is_visible", "has_*", "to_reg*",
		"*_description", "pg_*_size", "pg_has_role", "pg_is_*", "pg_my_temp_schema", "pg_relation_is_publishable",
		"pg_stat_get_numscans", "pg_tablespace_location", "pg_*_to_*", "pg_typeof", "user", "pg_partition_ancestors", "acl*", "format_type",
		"_pg_expandarray", "pg_options_to_table", "pg_client_encoding", "getdatabaseencoding")
}
