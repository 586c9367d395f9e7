package schema

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/feature"
)

// The views that a database has from release 0.6.0 read texts as CQL does: see dialect.PostgresInput. A property of the
// database says so for all of its views. A comment after the first token of a definition says otherwise for one view:
//
//	AS /* input: postgresql */ SELECT …   a later view in a database with the property
//	AS /* input: cql */ SELECT …          a view of 0.6.0 that a restore, DESCRIBE or a dump has copied, since no statement sets the property
const (
	postgresInputMark = "/* input: postgresql */"
	CQLInputMark      = "/* input: cql */"
)

// compatibility06 is that property. It is stored as a setting, but sessions and statements don't see it.
var compatibility06 = Property{PropertyKey{Kind: DatabaseSetting, Name: "compatibility"}, "compatibility=0.6"}

// IsFrom06 reports whether a keyspace belongs to a database with the property.
func (c *Catalog) IsFrom06(keyspace string) bool {
	database := c.DatabaseOf(keyspace)
	if !c.HasDatabase(database) {
		return false
	}
	return c.Keyspaces[dbname.Keyspace(database, dbname.Public)].Properties[compatibility06.Key] == compatibility06.Text
}

// cutMark returns a view's definition without its mark, and the mark or "".
func cutMark(definition string) (plain, mark string) {
	at := markPosition(definition)
	for _, mark := range []string{postgresInputMark, CQLInputMark} {
		if rest, found := strings.CutPrefix(strings.TrimLeft(definition[at:], " \r\n"), mark); found {
			return definition[:at] + rest, mark
		}
	}
	return definition, ""
}

func markPosition(definition string) int {
	if strings.HasPrefix(definition, "(") {
		return len("(")
	}
	return min(len("AS"), len(definition))
}

func withMark(plain, mark string) string {
	at := markPosition(plain)
	return plain[:at] + " " + mark + plain[at:]
}

// Unmarked returns a view's definition without its mark.
func Unmarked(definition string) string {
	plain, _ := cutMark(definition)
	return plain
}

// HasCQLInput reports whether a stored view reads texts as CQL does. from06 is IsFrom06 of its keyspace.
func HasCQLInput(definition string, from06 bool) bool {
	_, mark := cutMark(definition)
	return mark == CQLInputMark || mark == "" && from06
}

// DefinitionToStore returns what a keyspace stores for the definition in a CREATE VIEW.
func (c *Catalog) DefinitionToStore(keyspace, definition string) string {
	if _, mark := cutMark(definition); mark == "" && c.IsFrom06(keyspace) {
		return withMark(definition, postgresInputMark)
	}
	return definition
}

// Upgraded returns the catalog after the cluster version has changed. If the cluster skips release 0.7.0, each database
// gets compatibility06.
func (c *Catalog) Upgraded(from, to byte, epoch uint64) *Catalog {
	if feature.Meanings07.In(from) || !feature.Compatibility.In(to) || len(c.Databases()) == 0 {
		return c
	}
	e := newEdit(c, &Change{}, epoch)
	for _, k := range c.Keyspaces {
		if k.HasObject(compatibility06.Key) {
			e.own(k).Properties = withProperties(k.Properties, []Property{compatibility06})
		}
	}
	e.next.seal()
	return e.next
}
