package schema

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// This file keeps the former definitions of a database with point-in-time recovery, as clients saw them. A change
// records what it replaces, so the definitions of an earlier time are the present ones with the revisions since undone.

// The revisions of a database have at most maxRevisionBytes, and at most an equal share of allRevisionBytes. They also
// expire with the change logs.
const maxRevisionBytes, allRevisionBytes = 1 << 20, 16 << 20

// revisionOverhead is about what a revision takes without its definitions.
const revisionOverhead = 64

// definitionLayout is the catalog version in whose layout definitions are stored.
const definitionLayout = 13

// AdvancingMark ends the comment of a table of sequences for a moment, which makes the nodes give up their numbers.
const AdvancingMark = " (advancing)"

// Revision is what one schema change has replaced. The field names are stored.
type Revision struct {
	Until      int64        // the time of the change
	Former     []Definition `msgpack:",omitempty"`
	Committing bool         // Recovery.Committing until then
}

// Definition is a table, or without Table a keyspace apart from its tables. The field names are stored.
type Definition struct {
	Keyspace, Table string
	Stored          string // "": it did not exist
}

func (k *Keyspace) definition() string {
	if k == nil {
		return ""
	}
	bare := *k
	bare.Tables, bare.Epoch, bare.Recovery = TableSet{}, 0, nil
	return string(bare.append(nil, definitionLayout))
}

func (t *Table) definition() string {
	if t == nil {
		return ""
	}
	bare := t.at(0)
	if _, holdsSequences := t.Column("restart_after"); holdsSequences { // or each setval would be two revisions
		bare.Options.Comment = strings.TrimSuffix(t.Options.Comment, AdvancingMark)
	}
	return string(bare.append(nil, definitionLayout))
}

// replaced returns the former definitions of all that differs.
func (ch keyspaceChange) replaced() (list []Definition) {
	name := cmp.Or(ch.was, ch.is).Name
	if former := ch.was.definition(); former != ch.is.definition() {
		list = append(list, Definition{name, "", former})
	}
	for was, is := range ch.tables() {
		if former := was.definition(); former != is.definition() {
			list = append(list, Definition{name, cmp.Or(was, is).Name, former})
		}
	}
	return list
}

func compareDefinitions(a, b Definition) int {
	return cmp.Or(strings.Compare(a.Keyspace, b.Keyspace), strings.Compare(a.Table, b.Table))
}

// recordRevisions adds a revision to each database that differs from an earlier catalog.
func (e *edit) recordRevisions(before *Catalog) {
	former, committing := map[string][]Definition{}, e.from.committing()
	for _, ch := range changedKeyspaces(before.Public().Keyspaces, e.from.Public().Keyspaces) {
		if principal := cmp.Or(ch.was, ch.is).Principal(); before.RecoveryOf(principal) != nil {
			former[principal] = append(former[principal], ch.replaced()...)
		}
	}
	principals := slices.DeleteFunc(slices.Collect(maps.Values(e.next.Keyspaces)), func(k *Keyspace) bool { return k.Recovery == nil })
	for _, k := range principals {
		next, now := k.Recovery, e.ch.Recovery().Time
		if len(former[k.Name]) > 0 || next.Committing != committing[k.Name] {
			slices.SortFunc(former[k.Name], compareDefinitions)
			next = next.with(Revision{now, former[k.Name], next.Committing})
			next.Committing = committing[k.Name]
		}
		if next = next.trimmed(now, min(maxRevisionBytes, allRevisionBytes/len(principals))); next != k.Recovery {
			e.own(k).Recovery = next
		}
	}
}

// committing returns the principal keyspaces of the databases in which a draft has begun to commit, and has not ended.
func (c *Catalog) committing() map[string]bool {
	principals := map[string]bool{}
	add := func(keyspace string) {
		if k := c.Keyspaces[keyspace]; k != nil {
			principals[k.Principal()] = true
		}
	}
	for _, d := range c.Drafts() {
		prepared, _ := DecodeChanges(d.Prepared) // they were decoded when they were added
		for _, ch := range prepared {
			add(ch.Keyspace)
		}
		written := slices.Clone(d.Unlogged)
		for _, l := range d.Unapplied {
			written = append(written, l.To)
		}
		for _, id := range written {
			if t, ok := c.TableByStorage(id); ok {
				add(t.Keyspace)
			}
		}
	}
	return principals
}

// with returns a copy with one more revision.
func (r *Recovery) with(added Revision) *Recovery {
	if added.Until = max(added.Until, r.Since); len(r.Revisions) > 0 { // the clocks of proposers differ
		added.Until = max(added.Until, r.Revisions[len(r.Revisions)-1].Until)
	}
	next := *r
	next.Revisions = append(slices.Clip(r.Revisions), added)
	return &next
}

// trimmed removes the revisions that have expired, or are beyond a number of bytes.
func (r *Recovery) trimmed(now int64, limit int) *Recovery {
	for bytes := r.Bytes(); len(r.Revisions) > 0 && (bytes > limit || r.Revisions[0].Until < now-defaultLogTTL*1e6); {
		next, oldest := *r, r.Revisions[0]
		next.Since, next.Revisions = oldest.Until, r.Revisions[1:]
		r, bytes = &next, bytes-oldest.bytes()
	}
	return r
}

func (r *Revision) bytes() int {
	sum := revisionOverhead
	for _, d := range r.Former {
		sum += len(d.Keyspace) + len(d.Table) + len(d.Stored)
	}
	return sum
}

// Bytes returns the size of the revisions.
func (r *Recovery) Bytes() (sum int) {
	for i := range r.Revisions {
		sum += r.Revisions[i].bytes()
	}
	return sum
}

// Settled returns the last time up to at when no transaction with a draft was committing. It may be before Since.
func (r *Recovery) Settled(at int64) int64 {
	committing := r.Committing
	for _, revision := range slices.Backward(r.Revisions) {
		if revision.Until <= at && !committing {
			return at
		}
		at, committing = min(at, revision.Until-1), revision.Committing
	}
	if committing {
		return min(at, r.Since-1)
	}
	return at
}

// DatabaseAt returns the keyspaces that a database had at a time. Errors wrap ErrFormat.
// REQUIRES: the principal keyspace has a Recovery whose Since is not after the time.
func (c *Catalog) DatabaseAt(principal string, at int64) (map[string]*Keyspace, error) {
	recovery, definitions := c.Keyspaces[principal].Recovery, map[[2]string]Definition{}
	set := func(list []Definition) {
		for _, d := range list {
			definitions[[2]string{d.Keyspace, d.Table}] = d
		}
	}
	for _, k := range c.Public().Keyspaces {
		if k.Principal() == principal {
			set(keyspaceChange{was: k}.replaced())
		}
	}
	for _, revision := range slices.Backward(recovery.Revisions) {
		if revision.Until > at {
			set(revision.Former)
		}
	}
	keyspaces := map[string]*Keyspace{}
	for _, d := range slices.SortedFunc(maps.Values(definitions), compareDefinitions) {
		r := newReader([]byte(d.Stored))
		switch k := keyspaces[d.Keyspace]; {
		case d.Stored == "":
		case d.Table == "":
			if keyspaces[d.Keyspace] = r.keyspace(definitionLayout); d.Keyspace == principal {
				keyspaces[principal].Recovery = recovery
			}
		case k != nil:
			r.putTable(k, definitionLayout)
		}
		if err := r.end("former definition"); err != nil {
			return nil, err
		}
	}
	return keyspaces, nil
}
