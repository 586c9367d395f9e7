package schema

// Point-in-time recovery is one switch for a database, or for a keyspace outside a database. While it is on:
//
//  1. Each table whose kind allows it has a change log. That includes the tables of sequences.
//  2. The catalog has the database's recent definitions (recovery_history.go), and so has each run of the archive.

// RecoveryOption is the option of a database or keyspace that sets Keyspace.Recovery.
const RecoveryOption = "point_in_time_recovery"

// recoveryStreams is the number of streams that recovery gives a transactional table. A database has many such tables,
// and each archive run publishes every stream.
const recoveryStreams = 4

// Recovery is the state of point-in-time recovery, in a database's principal keyspace. It is immutable, and its field
// names are stored. Times are in microseconds.
type Recovery struct {
	Began     int64
	Since     int64      // the definitions are known from this time on
	Revisions []Revision `msgpack:",omitempty"` // the oldest first
	// Committing is set while the change logs may have only a part of a transaction with a draft.
	Committing bool
}

// RecoveryChange is the part of a schema change that concerns point-in-time recovery. The field names are stored.
type RecoveryChange struct {
	Time   int64 // the proposer's clock, in microseconds
	Enable *bool // CreateKeyspace, AlterKeyspace
	Staged bool  // CreateTable: a draft stages the table for a database with recovery
}

// Recovery returns the change's RecoveryChange for reading.
func (c *Change) Recovery() RecoveryChange {
	if c.More.Recovery == nil {
		return RecoveryChange{}
	}
	return *c.More.Recovery
}

// RecoveryOf returns the recovery that covers a keyspace, or nil.
func (c *Catalog) RecoveryOf(keyspace string) *Recovery {
	if k := c.Keyspaces[keyspace]; k != nil && c.Keyspaces[k.Principal()] != nil {
		return c.Keyspaces[k.Principal()].Recovery
	}
	return nil
}

// ConcernsRecovery reports whether a change requires RecoveryChange.Time.
func (c *Catalog) ConcernsRecovery(ch *Change) bool {
	if ch.More.Recovery != nil || c.RecoveryOf(ch.Keyspace) != nil {
		return true
	}
	if ch.Op == CreateKeyspace || ch.Op == ChangeDraft && ch.More.Draft.Step >= PrepareDraft { // of any database
		for _, k := range c.Keyspaces {
			if k.Recovery != nil {
				return true
			}
		}
	}
	return false
}

// LogsOnlyForRecovery reports whether the table has a change log that none of its own options asks for.
func (t *Table) LogsOnlyForRecovery() bool {
	return t.Log != nil && t.Log.Keep == 0 && !isMapText(t.Options.Option(OptionCDC))
}

// switchRecovery obeys RecoveryChange.Enable. followRecovery then adds or deletes the change logs.
func (e *edit) switchRecovery(k *Keyspace) (Target, error) {
	change := e.ch.Recovery()
	switch {
	case change.Enable == nil:
		return Target{}, nil
	case k.Principal() != k.Name:
		return Target{}, invalid("Keyspace %s is a schema of database %s: set %s with ALTER DATABASE", k.Name, k.Place.Database, RecoveryOption)
	case e.ch.Op == AlterKeyspace && (e.ch.Class != "" || e.ch.Durable != nil || e.ch.More.Factors != FactorsUnmarked):
		return Target{}, invalid("%s cannot be changed together with other options: use a separate statement", RecoveryOption)
	case *change.Enable == (k.Recovery != nil):
		return Target{}, nil
	case *change.Enable:
		e.own(k).Recovery = &Recovery{Began: change.Time, Since: change.Time}
	default:
		e.own(k).Recovery = nil
	}
	return Target{"UPDATED", "KEYSPACE", k.Name, "", ""}, nil
}

// followRecovery returns the sealed catalog after a change, with the invariants of this file.
func (c *Catalog) followRecovery(before *Catalog, ch *Change) *Catalog {
	if !c.ConcernsRecovery(ch) {
		return c
	}
	e := newEdit(c, ch, c.Epoch)
	for _, t := range e.tablesToFollow(before) {
		e.followRecoveryLog(t)
	}
	if ch.Recovery().Time != 0 { // otherwise the change is a trial, or reports the progress of a background job
		e.recordRevisions(before)
	}
	e.next.seal()
	return e.next
}

// tablesToFollow returns the tables that may gain or lose a log, in an order that is the same on all nodes.
func (e *edit) tablesToFollow(before *Catalog) []*Table {
	return sortTables(func(yield func(*Table) bool) {
		for name, k := range e.from.Keyspaces {
			change := keyspaceChange{before.Keyspaces[name], k}
			if e.ch.Recovery().Enable != nil && k.Principal() == e.ch.Keyspace {
				change.was = nil
			}
			for _, t := range change.tables() {
				if t != nil && !yield(t) {
					return
				}
			}
		}
	})
}

func (e *edit) followRecoveryLog(t *Table) {
	k, recovery, n := e.next.Keyspaces[t.Keyspace], e.next.RecoveryOf(t.Keyspace), t.at(e.next.Epoch)
	switch wanted := recovery != nil || e.ch.Recovery().Staged; {
	case wanted && t.Log == nil && t.Supports(TraitChangeLog) == nil:
		created := e.ch.Op == CreateTable && (t.Name == e.ch.Name || t.CameWithOwner)
		n.Log = &ChangeLog{
			Storage: e.newStorage(), Streams: defaultStreams, TTL: defaultLogTTL, Epoch: e.next.Epoch,
			Began: e.ch.Recovery().Time, Base: t.Storage, Starting: !created, Created: created,
		}
		if n.Log.Began == 0 && recovery != nil { // the proposer had not learned of the recovery yet
			n.Log.Began = recovery.Began
		}
		if t.Transactional() || t.Options.IsSequence() {
			n.Log.Streams = recoveryStreams
		}
	case !wanted && k.Draft == nil && t.LogsOnlyForRecovery():
		n.Log, n.LogDeleted = nil, true
	default:
		return
	}
	e.own(k).put(n)
}

// ShowsLog reports whether a change may open a log to all readers that has served only recovery: see LogChange.Shows.
func (c *Change) ShowsLog(before *Catalog) bool {
	t, exists := before.Table(c.Keyspace, c.Name)
	sets, _ := c.LogOptions()
	return sets && exists && c.Op == AlterTable && t.LogsOnlyForRecovery()
}
