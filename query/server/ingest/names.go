package ingest

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/formats/lineproto"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Different databases or measurements can have the same Name. The first to be written gets it, and the comments of its
// tables say so. The others get a suffix. A keyspace or table without such a comment takes the points of all.
const (
	ofDatabase    = "Line protocol: database "
	ofMeasurement = "Line protocol: measurement "
)

// Name returns the name of the keyspace or table for a database or measurement: all characters but ASCII letters and
// digits become underscores.
func Name(given string) string {
	name := make([]byte, 0, len(given))
	for _, c := range given {
		if ('a' > c|0x20 || c|0x20 > 'z') && ('0' > c || c > '9') {
			c = '_'
		}
		name = append(name, byte(c))
	}
	return string(name)
}

// withSuffix returns the name, of at most so many characters, for a source whose own name is taken.
func withSuffix(name, source string, most int) string {
	suffix := fmt.Sprintf("_%08x", uint32(xxhash.Sum64String(source)))
	return name[:min(len(name), most-len(suffix))] + suffix
}

// KeyspaceOf returns the keyspace of a database's retention policy, and the Target.Claim of the tables that it creates there.
func (s *Service) KeyspaceOf(database, policy string) (name, claim string) {
	name, claim = Name(database), fmt.Sprintf("%s%q, ", ofDatabase, database)
	if !lineproto.IsDefaultPolicy(policy) {
		name, claim = name+"_"+Name(policy), fmt.Sprintf("%spolicy %q, ", claim, policy)
	}
	claim += "measurement "
	keyspaces, own := s.exec.Catalog().Keyspaces, withSuffix(name, claim, schema.MaxName)
	k := keyspaces[name]
	switch {
	case keyspaces[own] != nil || len(name) > schema.MaxName:
		return own, claim
	case k == nil || k.Tables.Len() == 0:
		return name, claim
	}
	taken := false
	for t := range k.Tables.All() {
		if strings.HasPrefix(t.Options.Comment, claim) {
			return name, claim
		}
		taken = taken || strings.HasPrefix(t.Options.Comment, ofDatabase)
	}
	if taken {
		return own, claim
	}
	return name, "" // others may have been writing to it
}

// measurement returns the table of a measurement.
func (w *Writer) measurement(given string) (*Table, error) {
	name, quoted := Name(given), fmt.Sprintf("%q", given)
	catalog, own := w.service.exec.Catalog(), withSuffix(name, given, schema.MaxTableName)
	stored, exists := catalog.Table(w.target.Keyspace, name)
	_, moved := catalog.Table(w.target.Keyspace, own)
	if first := w.byName[name]; moved || exists && isOfAnother(stored, quoted) || !exists && first != nil && first.source != quoted {
		name = own
	}
	t, err := w.Table([]byte(name))
	if t != nil && t.source == "" {
		t.source = quoted
	}
	return t, err
}

// isOfAnother reports whether a table's comment names another measurement than a quoted one.
func isOfAnother(t *schema.Table, quoted string) bool {
	comment := t.Options.Comment
	return quoted != "" && (strings.HasPrefix(comment, ofDatabase) || strings.HasPrefix(comment, ofMeasurement)) &&
		!strings.HasSuffix(comment, " measurement "+quoted)
}

// isTaken reports whether another source has created the table since the request began.
func (t *Table) isTaken(now *schema.Table) bool {
	comment, claim := now.Options.Comment, t.w.target.Claim
	return t.schema == nil &&
		(isOfAnother(now, t.source) || claim != "" && strings.HasPrefix(comment, ofDatabase) && !strings.HasPrefix(comment, claim))
}
