package schema

import (
	"regexp"
	"time"
)

// The table options that place a table's files on each node. They require protocol version 15.
const (
	OptionTablespace      = "tablespace"
	optionTablespaceAfter = "tablespace_after"

	// DefaultTablespace stands for a node's data directory.
	DefaultTablespace = "default"
	afterOff          = "off"
)

var isTablespaceName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,47}$`).MatchString

func readTablespace(name, value string) (string, error) {
	if !isTablespaceName(value) {
		return "", badOption("Invalid value '%s' for %s: expected a name in lower case from the nodes' setting tablespaces, or '%s'",
			value, name, DefaultTablespace)
	}
	return value, nil
}

func readTablespaceAfter(name, value string) (string, error) {
	if value == afterOff {
		return value, nil
	}
	if parseSpan(value) < time.Second {
		return "", badOption("Invalid value '%s' for %s: expected 'off', or a duration such as '30d'", value, name)
	}
	return formatSpan(parseSpan(value)), nil
}

func hasTablespaceOption(options map[string]string) bool {
	_, placed := options[OptionTablespace]
	_, after := options[optionTablespaceAfter]
	return placed || after
}

// Tablespace returns the tablespace of a table, or "" for the data directory. If after is not 0, only the windows of a
// series table that are at least so old are placed there.
func (o *TableOptions) Tablespace() (name string, after time.Duration) {
	return o.Extra[OptionTablespace], parseSpan(o.Extra[optionTablespaceAfter])
}

// PlacedWith returns the hidden tables that follow t to its tablespace: those of its global and unique indexes, its change
// log and its history.
func (c *Catalog) PlacedWith(t *Table) []*Table {
	if _, after := t.Options.Tablespace(); after > 0 {
		return nil
	}
	return c.hiddenTables(t)
}

func (t tableBuilder) checkTablespace() error {
	switch name, after := t.Options.Tablespace(); {
	case name != "" && t.Options.Memory:
		return about("WITH "+OptionTablespace, badOption("A memory table has no files to place in a tablespace"))
	case after > 0 && t.Series == nil:
		return about("WITH "+optionTablespaceAfter, badOption("%s requires a series table: other tables are placed whole", optionTablespaceAfter))
	}
	return nil
}
