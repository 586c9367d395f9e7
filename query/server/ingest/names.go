package ingest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/formats/lineproto"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Different databases or measurements can have the same Name. The first to be written gets it, and the comments of its
// tables say so. The others get a suffix. A keyspace or table without such a comment takes the points of all.
const (
	commentStart  = "Line protocol: "
	commentFormat = commentStart + "database %q, policy %q, measurement %q"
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

// Source is a database's retention policy. The default policy is "".
type Source struct{ Database, Policy string }

// SourceOf returns the source of a request's parameters.
func SourceOf(database, policy string) Source {
	if lineproto.IsDefaultPolicy(policy) {
		policy = ""
	}
	return Source{database, policy}
}

// String names the source in ASCII, which an HTTP header requires.
func (s Source) String() string {
	if s.Policy == "" {
		return fmt.Sprintf("database %+q", s.Database)
	}
	return fmt.Sprintf("database %+q with policy %+q", s.Database, s.Policy)
}

// keyspaces returns the name of the source's keyspace, and the one that it has if that is taken.
func (s Source) keyspaces() (name, own string) {
	if name = Name(s.Database); s.Policy != "" {
		name += "_" + Name(s.Policy)
	}
	return name, withSuffix(name, fmt.Sprintf("%q %q", s.Database, s.Policy), schema.MaxName)
}

// comment says where a table's points come from. The database is "" if they may come from any.
func (s Source) comment(measurement string) string {
	return fmt.Sprintf(commentFormat, s.Database, s.Policy, measurement)
}

// HasCreated reports whether a write of line protocol has created a table.
func HasCreated(t *schema.Table) bool { return strings.HasPrefix(t.Options.Comment, commentStart) }

// sourceIn reads a table's comment. It leaves out what doesn't suit the table's present name, after a restore or a rename.
func sourceIn(t *schema.Table) (s Source, measurement string) {
	if !strings.HasPrefix(t.Options.Comment, commentStart) {
		return s, ""
	}
	if _, err := fmt.Sscanf(t.Options.Comment, commentFormat, &s.Database, &s.Policy, &measurement); err != nil {
		return Source{}, ""
	}
	if name, own := s.keyspaces(); t.Keyspace != name && t.Keyspace != own {
		s = Source{}
	}
	if Name(measurement) != t.Name {
		measurement = ""
	}
	return s, measurement
}

// ownerOf returns the source that was the first to create a table in a keyspace, and has stayed there; or none.
func ownerOf(c *schema.Catalog, k *schema.Keyspace) Source {
	first := map[string]*schema.Table{} // by the source in its comment
	for t := range k.Tables.All() {
		if source, _, ok := strings.Cut(t.Options.Comment, " measurement "); ok && (first[source] == nil || t.Storage < first[source].Storage) {
			first[source] = t
		}
	}
	for _, t := range slices.SortedFunc(maps.Values(first), func(a, b *schema.Table) int { return cmp.Compare(a.Storage, b.Storage) }) {
		s, _ := sourceIn(t)
		if _, own := s.keyspaces(); s.Database != "" && (own == k.Name || c.Keyspaces[own] == nil) {
			return s
		}
	}
	return Source{}
}

// KeyspaceOf returns a source's keyspace. claims is false if other sources may have been writing to it too.
func (s *Service) KeyspaceOf(source Source) (name string, claims bool) {
	c := s.exec.Catalog()
	name, own := source.keyspaces()
	k := c.Keyspaces[name]
	switch {
	case c.Keyspaces[own] != nil || len(name) > schema.MaxName:
		return own, true
	case k == nil || k.Tables.Len() == 0:
		return name, true
	}
	if owner := ownerOf(c, k); owner.Database == "" || owner == source {
		return name, owner == source
	}
	return own, true
}

// checkSharing fails if another source writes to the same keyspace through this node. Nothing says which of them the
// keyspace was made for. The error is one after which senders keep their points.
func (s *Service) checkSharing(source Source) error {
	name, own := source.keyspaces()
	stored, _ := s.sharers.LoadOrStore(name, source)
	first := stored.(Source)
	if first == source {
		return nil
	}
	if keyspace, _ := s.KeyspaceOf(first); keyspace != name { // it has moved to a keyspace of its own
		s.sharers.CompareAndSwap(name, first, source)
		return nil
	}
	_, other := first.keyspaces()
	return fmt.Errorf("the points of %v and of %v would mix in the keyspace %s; create the keyspace %s for the former, "+
		"or %s for the latter", first, source, name, other, own)
}

// measurement returns the table of a measurement.
func (w *Writer) measurement(given string) (*Table, error) {
	name, catalog := Name(given), w.service.exec.Catalog()
	own := withSuffix(name, given, schema.MaxTableName)
	stored, exists := catalog.Table(w.target.Keyspace, name)
	_, moved := catalog.Table(w.target.Keyspace, own)
	if first := w.byName[name]; moved || exists && isOfAnother(stored, given) || !exists && first != nil && first.measurement != given {
		name = own
	}
	t, err := w.Table([]byte(name))
	if t != nil && t.measurement == "" {
		t.measurement = given
	}
	return t, err
}

func isOfAnother(t *schema.Table, measurement string) bool {
	if measurement == "" || strings.HasSuffix(t.Options.Comment, " measurement "+strconv.Quote(measurement)) {
		return false
	}
	_, other := sourceIn(t)
	return other != ""
}

// checkNames fails if another source has taken the name of a new table, or of its keyspace, since the request began. The
// next attempt gets a name of its own.
func (t *Table) checkNames() error {
	w, c := t.w, t.w.service.exec.Catalog()
	k := c.Keyspaces[w.target.Keyspace]
	if t.schema != nil || k == nil {
		return nil
	}
	table, source := k.Tables.Get(t.name), w.target.Source
	if table != nil && isOfAnother(table, t.measurement) {
		return errSchemaChanged
	}
	if source.Database == "" {
		return nil
	}
	if owner := ownerOf(c, k); owner.Database == "" || owner == source {
		return nil
	}
	_, own := source.keyspaces()
	return cmp.Or(w.service.CreateKeyspace(w.ctx, w.session, own), error(errSchemaChanged))
}
