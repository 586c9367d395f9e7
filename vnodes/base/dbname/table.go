package dbname

import (
	"fmt"
	"strings"
)

// Table is the name of a table as people read and write it: DATABASE.SCHEMA.TABLE in a database, and KEYSPACE.TABLE
// otherwise. Nodes store and exchange the name that Stored returns.
type Table struct {
	Database string // "" for a table of a keyspace, whose name is then in Schema
	Schema   string
	Name     string
}

// ParseTable reads the name of a table. Parts are folded to lower case, unless they are in double quotes. Inside a
// database, the name may also be TABLE or SCHEMA.TABLE.
func ParseTable(database, text string) (Table, error) {
	parts := splitParts(text)
	if len(parts) == 3 {
		database, parts = parts[0], parts[1:]
	}
	if database == Default {
		database = ""
	}
	switch {
	case len(parts) == 2:
		return Table{database, parts[0], parts[1]}, nil
	case len(parts) == 1 && database != "":
		return Table{database, Public, parts[0]}, nil
	case database != "":
		return Table{}, fmt.Errorf("invalid table name %q: expected TABLE or SCHEMA.TABLE", text)
	}
	return Table{}, fmt.Errorf("invalid table name %q: expected KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE", text)
}

// splitParts returns the identifiers between a name's dots, or nil if it has anything else.
func splitParts(text string) (parts []string) {
	for {
		part, rest := cutIdentifier(text)
		if part == "" {
			return nil
		}
		if parts = append(parts, part); rest == "" {
			return parts
		}
		if rest[0] != '.' {
			return nil
		}
		text = rest[1:]
	}
}

// cutIdentifier returns the identifier that a text begins with, or "".
func cutIdentifier(text string) (name, rest string) {
	if !strings.HasPrefix(text, `"`) {
		rest = strings.TrimLeftFunc(text, func(r rune) bool { return isBare(r) || 'A' <= r && r <= 'Z' })
		return strings.ToLower(text[:len(text)-len(rest)]), rest
	}
	for rest = text; strings.HasPrefix(rest, `"`); { // two quotes in a row stand for one
		piece, after, closed := strings.Cut(rest[1:], `"`)
		if !closed {
			return "", text
		}
		name, rest = name+`"`+piece, after
	}
	return name[1:], rest
}

// isBare reports whether ParseTable keeps a character as it is without quotes. The names of hidden tables have a $.
func isBare(r rune) bool { return 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '_' || r == '$' }

// Keyspace returns the keyspace that holds the table.
func (t Table) Keyspace() string { return Keyspace(t.Database, t.Schema) }

// Stored returns KEYSPACE.TABLE without quotes, as backups and the older members of JSON have it.
func (t Table) Stored() string { return t.Keyspace() + "." + t.Name }

// String returns the name for people. ParseTable reads it back.
func (t Table) String() string {
	return t.Format(func(part string) string {
		if strings.TrimLeftFunc(part, isBare) == "" {
			return part
		}
		return `"` + strings.ReplaceAll(part, `"`, `""`) + `"`
	})
}

// Format is String with the quoting rules of a language.
func (t Table) Format(quote func(string) string) string {
	name := quote(t.Schema) + "." + quote(t.Name)
	if t.Database == "" {
		return name
	}
	return quote(t.Database) + "." + name
}
