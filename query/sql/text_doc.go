package sql

import "slices"

func init() {
	i := 0
	for functionDocs[i].title != "Text" {
		i++
	}
	functionDocs[i].functions = append(functionDocs[i].functions, moreTextDocs...)
	patterns, blobs := functionDocs[i], functionDocs[i]
	patterns.title, patterns.functions = "Regular expressions", regexpDocs
	patterns.note = "Patterns and flags are PostgreSQL's, without back references. The flag `i` ignores case, `n` makes " +
		"newlines special, and `g` finds all matches. `start` and `n` count from 1."
	blobs.title, blobs.functions = "Blobs", byteaDocs
	blobs.note = "`||`, `length`, `substring`, `overlay`, `position` and `trim` also accept blobs, and count bytes."
	functionDocs = slices.Insert(functionDocs, i+1, patterns, blobs)
}

var moreTextDocs = [][2]string{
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
}

var regexpDocs = [][2]string{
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
}

var byteaDocs = [][2]string{
	{"encode(blob, format) → text", "Encodes as `hex`, `base64` or `escape`."},
	{"decode(text, format) → blob", "Reverses `encode`."},
	{"convert_to(text, encoding) → blob", "Bytes of a text in `UTF8` or `LATIN1`."},
	{"convert_from(blob, encoding) → text", "Reverses `convert_to`."},
	{"sha224(blob) → blob\nsha256(blob) → blob\nsha384(blob) → blob\nsha512(blob) → blob", "SHA-2 hash."},
	{"get_byte(blob, n) → int\nget_bit(blob, n) → int", "Byte or bit number `n`, from 0."},
	{"set_byte(blob, n, value) → blob\nset_bit(blob, n, value) → blob", "Replaces a byte or bit."},
	{"bit_count(blob) → bigint", "Number of bits that are set."},
}
