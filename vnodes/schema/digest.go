package schema

import (
	"crypto/md5"
	"crypto/subtle"
	"iter"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// lastTableLayout is the catalog version from which only the drafts of keyspaces are laid out differently.
const lastTableLayout = 9

// summary is what follows from some keyspaces. Each member is a sum over keyspaces and tables. So the next summary
// takes away the parts that are gone and adds the new ones, and never looks at a table that has stayed.
type summary struct {
	keyspaces map[string]*Keyspace
	byStorage trie.Map[row.StorageID, *Table] // with the hidden tables
	digest    [16]byte                        // the XOR of the hashes of all parts, in the newest layout

	layout    byte // the catalog version under which bytes was counted, at most lastTableLayout
	bytes     int  // of the keyspaces, without what appendMore writes
	moreBytes int
	// private leaves the digest and the sizes as they were. A transaction's catalog is never stored or compared, and each
	// of its schema changes would encode all the tables that it has changed before.
	private bool

	tables      int
	ids         trie.Map[[16]byte, int] // how many tables have each ID
	nestedTypes int                     // see MaxNestedTypes
	movingSpans int                     // tables with a span that moves
}

// keyspaceChange is two versions of a keyspace. One of them may be nil.
type keyspaceChange struct{ was, is *Keyspace }

func (ch keyspaceChange) tables() iter.Seq2[*Table, *Table] {
	var was, is TableSet
	if ch.was != nil {
		was = ch.was.Tables
	}
	if ch.is != nil {
		is = ch.is.Tables
	}
	return trie.ChangesSince(is.byName, was.byName)
}

// next returns the summary of other keyspaces. s may be nil.
func (s *summary) next(keyspaces map[string]*Keyspace, layout byte) *summary {
	next := summary{layout: layout}
	if s != nil && (s.layout == layout || s.private) {
		next = *s
	}
	changes := changedKeyspaces(next.keyspaces, keyspaces)
	next.keyspaces = keyspaces
	var added []*Table
	for _, ch := range changes {
		next.countKeyspace(ch.was, -1)
		next.countKeyspace(ch.is, 1)
		for was, is := range ch.tables() {
			if was != nil {
				next.countTable(was, -1)
			}
			if is != nil {
				added = append(added, is)
			}
		}
	}
	for _, t := range added { // last, because a table that is renamed or published keeps its storage ids
		next.countTable(t, 1)
	}
	return &next
}

func changedKeyspaces(before, after map[string]*Keyspace) (changes []keyspaceChange) {
	kept := 0
	for name, is := range after {
		was := before[name]
		if was != nil {
			kept++
		}
		if was != is {
			changes = append(changes, keyspaceChange{was, is})
		}
	}
	if kept == len(before) {
		return changes
	}
	for name, was := range before {
		if after[name] == nil {
			changes = append(changes, keyspaceChange{was, nil})
		}
	}
	return changes
}

// countKeyspace adds a keyspace without its tables if sign is 1, and takes it away if sign is -1. k may be nil.
func (s *summary) countKeyspace(k *Keyspace, sign int) {
	if k == nil {
		return
	}
	if !s.private {
		s.toggle(k.appendTail(k.appendHead(nil, catalogVersion), catalogVersion))
		s.bytes += sign * len(k.appendTail(k.appendHead(nil, s.layout), s.layout))
		s.moreBytes += sign * len(k.appendMore(nil))
	}
	for _, t := range k.Types {
		s.countNested(t, sign)
	}
}

// countTable is countKeyspace for a table.
func (s *summary) countTable(t *Table, sign int) {
	if !s.private {
		b := t.append(appendString(make([]byte, 0, 256), t.Keyspace), catalogVersion)
		s.toggle(b)
		s.bytes += sign * len(t.append(b[:0], s.layout))
	}
	s.tables, s.ids = s.tables+sign, trie.With(s.ids, t.ID, trie.Get(s.ids, t.ID)+sign, 0)
	for _, c := range t.Columns {
		s.countNested(c.Type, sign)
	}
	if t.Ordered != nil && t.Ordered.Spans.Moving() {
		s.movingSpans += sign
	}
	stored := append(t.Log.tables(t), t)
	for _, x := range t.Indexes.Unique() {
		stored = append(stored, x.ClaimsTable(t))
	}
	for _, f := range t.Constraints.ForeignKeys {
		stored = append(stored, f.ReferencesTable(t))
	}
	for _, x := range t.Indexes.Global() {
		stored = append(stored, x.EntriesTable(t))
	}
	for _, one := range stored {
		if sign > 0 {
			s.byStorage = trie.With(s.byStorage, one.Storage, one, 0)
		} else {
			s.byStorage = trie.Without(s.byStorage, one.Storage)
		}
	}
}

func (s *summary) countNested(t *types.Type, sign int) {
	if len(t.Elems) > 0 {
		s.nestedTypes += sign * (t.Extent().Parts - 1)
	}
}

func (s *summary) toggle(part []byte) {
	hash := md5.Sum(part)
	subtle.XORBytes(s.digest[:], s.digest[:], hash[:])
}

// summarize returns the summary of a catalog that need not be sealed.
func (c *Catalog) summarize() *summary {
	layout := byte(lastTableLayout)
	if c.summary != nil {
		layout = c.summary.layout
	}
	return c.summary.next(c.Keyspaces, layout)
}

// successor returns a copy of the catalog at an epoch. It may be changed until it is sealed.
func (c *Catalog) successor(epoch uint64) *Catalog {
	return &Catalog{Epoch: epoch, Keyspaces: maps.Clone(c.Keyspaces), Highest: c.Highest, Roles: c.Roles, summary: c.summary}
}

// seal computes what follows from the keyspaces and the roles.
func (c *Catalog) seal() {
	c.sealed, c.lacks = true, ^Mark(0)
	for _, k := range c.Keyspaces {
		c.lacks &^= k.Tables.marks()
	}
	if c.Roles != nil {
		owners, places := c.owners(), c.places()
		if !maps.Equal(owners, c.Roles.owners) || !maps.Equal(places, c.Roles.places) {
			c.Roles = newRoles(c.Roles.byName, c.Roles.levels, owners, places)
		}
	}
	version := c.storedVersion()
	c.summary = c.summary.next(c.Keyspaces, min(version, lastTableLayout))
	c.byStorage = c.summary.byStorage
	c.size = len(c.appendHeader(nil, version)) + c.summary.bytes
	if version >= 4 {
		c.size += c.Roles.size()
	}
	if version >= 13 {
		c.size += c.summary.moreBytes
	}
	c.Digest = nameUUID(append(c.appendHeader(nil, 0), c.summary.digest[:]...))
	c.link()
	c.hideDrafts()
}

// nameUUID returns a name-based UUID (version 3), as Cassandra's schema versions are.
func nameUUID(name []byte) [16]byte {
	id := md5.Sum(name)
	id[6] = id[6]&0x0f | 0x30
	id[8] = id[8]&0x3f | 0x80
	return id
}

// ChangesSince yields the two versions of each stored table, hidden ones included, that differs from an earlier catalog.
// They have the same storage id. One is nil if the id is new or gone. Between catalogs that came from each other by
// Apply, it costs as much as they differ. If before is nil, all tables are new.
func (c *Catalog) ChangesSince(before *Catalog) iter.Seq2[*Table, *Table] {
	if before == nil {
		before = &Catalog{}
	}
	return trie.ChangesSince(c.byStorage, before.byStorage)
}

// ReplacedIn returns the tables that a later catalog has altered, truncated or dropped, by keyspace and name.
func (c *Catalog) ReplacedIn(next *Catalog) []*Table {
	var list []*Table
	for was := range next.ChangesSince(c) {
		if was != nil && c.Lists(was) {
			list = append(list, was)
		}
	}
	return sortTables(slices.Values(list))
}

// Lists reports whether one of the catalog's keyspaces has this version of a table. None has a hidden table.
func (c *Catalog) Lists(t *Table) bool {
	listed, _ := c.Table(t.Keyspace, t.Name)
	return listed == t
}
