package schema

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// A keyspace of SQL accepts any name for its tables, indexes, SQL views and enums. The name of the keyspace itself is
// always plain (package dbname), so "keyspace.table" is split at its first dot.

// IsPlainName reports whether a name has only what Cassandra allows: ASCII letters, digits and underscores.
func IsPlainName(name string) bool { return goodName.MatchString(name) }

// checkName checks the name of a new object of the keyspace.
func (k *Keyspace) checkName(what, name string) error {
	switch {
	case !k.SQL || name == "" || IsPlainName(name):
		return checkName(what, name, MaxTableName)
	case what == "Table" && (name == "." || name == ".." || name == "/"): // restore and repair put it in a URL
		return invalid("A table cannot be named %q, which is no valid part of a URL: choose another name", name)
	}
	return checkQuotedName(what, name)
}

func checkQuotedName(what, name string) error {
	if len(name) > MaxTableName || !utf8.ValidString(name) || strings.ContainsRune(name, 0) {
		return invalid("%s name must be at most %d bytes of UTF-8 without a zero byte (got %q)", what, MaxTableName, name)
	}
	return nil
}

// checkTypeName checks the name of a new user type. Cassandra makes no folder of it, and so accepts any characters.
func (k *Keyspace) checkTypeName(name string) error {
	if k.SQL || name == "" {
		return checkName("Type", name, MaxName)
	}
	return checkQuotedName("Type", name)
}

// addsUnusualTypeName reports whether the change gives a user type a name that releases before protocol version 20 refuse.
func (c *Change) addsUnusualTypeName() bool {
	return c.Op == CreateType && c.sql().Enum == nil && (len(c.Name) > MaxName || notInNames.MatchString(c.Name))
}

// addsQuotedName reports whether the change gives something a name that releases before protocol version 17 refuse.
func (c *Change) addsQuotedName() bool {
	names := []string{c.sql().RenameTo}
	switch {
	case c.Op == CreateTable, c.Op == CreateSQLView, c.Op == CreateType:
		names = append(names, c.Name)
	case c.Op == CreateIndex:
		names = append(names, c.Index.Name)
	case c.More.Draft != nil:
		names = append(names, c.More.Draft.To)
	}
	for _, unique := range c.txn().Unique {
		names = append(names, unique.Name)
	}
	return slices.ContainsFunc(names, notInNames.MatchString)
}

// A table's name is escaped in its resource, where "/" separates, "*" is all tables, and "@" begins other objects.
var (
	escapeInResource   = strings.NewReplacer("%", "%25", "/", "%2F", "*", "%2A", "@", "%40").Replace
	unescapeInResource = strings.NewReplacer("%25", "%", "%2F", "/", "%2A", "*", "%40", "@").Replace
)

// TableOfResource is the opposite of TableResource. table is "" for the resource of anything else.
func TableOfResource(resource string) (keyspace, table string) {
	keyspace, name := splitResource(resource)
	if !strings.HasPrefix(resource, "data/") || strings.ContainsAny(name, "/*@") {
		return keyspace, ""
	}
	return keyspace, unescapeInResource(name)
}

// ShellArgument quotes a table's name for a command that a user may paste into a shell.
func ShellArgument(name string) string {
	if !notInNames.MatchString(strings.ReplaceAll(name, ".", "")) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
