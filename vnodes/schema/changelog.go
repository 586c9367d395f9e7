package schema

import (
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ClockMargin is more than the clocks of two nodes that accept writes differ.
const ClockMargin = 10 * time.Second

// ChangeLog describes a table's change log (coordinator/changes). It is immutable, and its field names are stored.
type ChangeLog struct {
	Storage row.StorageID // of the hidden table that holds the log; TRUNCATE keeps it
	Streams int
	TTL     int64 // seconds for which a change is kept

	Epoch uint64        // at which logging began
	Began int64         // the time then, in microseconds
	Base  row.StorageID // the table's storage then
	// Starting is set while writes from before ALTER TABLE may still reach replicas. The log does not have those.
	Starting bool
	// Truncated is when the last TRUNCATE began; 0: there was none, or its time is unknown.
	Truncated int64
	// Created says that CREATE TABLE began the log, so the table has no rows from before it.
	Created bool

	Keep     int64     // seconds of history; 0: none
	Followed int64     // the history has the changes after this time; its copy has the others
	History  []History // oldest first; TRUNCATE adds one

	Loss *Loss `msgpack:",omitempty"` // from catalog version 13 on
	// FormerNames are the table's last names, oldest first; from catalog version 13 on.
	FormerNames []FormerName `msgpack:",omitempty"`
	// KeyNames are set if events have whole rows: the names of the key columns when that began. From catalog version 13 on.
	KeyNames []string `msgpack:",omitempty"`
	// FormerMissing are the missing values that only the table's past still needs. From catalog version 15 on.
	FormerMissing []FormerMissing `msgpack:",omitempty"`
	// Shown is when cdc or history was set, if the log served only point-in-time recovery until then. Only superusers read
	// the earlier changes. From catalog version 16 on.
	Shown int64 `msgpack:",omitempty"`
}

// FormerName is a name under which consumers read a table before it was renamed. The field names are stored.
type FormerName struct {
	Name  string
	Until int64 // in microseconds
}

// Loss records that a quorum of the replicas of a part of a table or of its log was lost. The field names are stored.
type Loss struct {
	Ring  uint64  // the epoch of the ring in which that last happened
	Times []int64 // by stream, in microseconds: the stream is complete only after that; 0: it has lost nothing
	// MayReturn says that a datacenter on standby has the lost writes, which reach the table but not its log.
	MayReturn bool `msgpack:",omitempty"`
}

// History is the past of one storage of a table. The table at a time is the merge of Copy and of Changes up to then.
type History struct {
	Base    row.StorageID
	Changes row.StorageID // the recent changes, by row
	Copy    row.StorageID // the table without them
	Since   int64         // the earliest time that can be read, in microseconds; 0 until Copy is filled
	Until   int64         // when the table was truncated; 0: it was not
	Filler  vnodes.HostID // the only node that may fill Copy; zero: none has begun
}

// LogChange is the part of a schema change that concerns the change log. A change without it leaves the option cdc
// without effect, as earlier releases did. The field names are stored.
type LogChange struct {
	Time int64 // the proposer's clock, in microseconds
	// Shows says that the log has served only point-in-time recovery so far; from change version 15 on.
	Shows bool `msgpack:",omitempty"`

	// An AlterTable with one of the following reports progress. It changes nothing if it comes too late.

	Started row.StorageID // the ChangeLog.Storage that is no longer Starting
	Claimed row.StorageID // the History.Copy that Filler wants to fill
	Filler  vnodes.HostID
	Filled  row.StorageID // the History.Copy that is complete as of Time
	Expired row.StorageID // the History.Copy whose History has left the retention
	Lost    uint64        `msgpack:",omitempty"` // the Loss.Ring of a loss at Time; from change version 12 on
	// LostStreams are the streams that the loss concerns; none: all.
	LostStreams []int `msgpack:",omitempty"`
	// MayReturn is that of the Loss; from cluster version 17 on.
	MayReturn bool `msgpack:",omitempty"`
}

// The columns of the hidden tables.
const (
	LogHead    row.ColumnID = 1 // static: a stream's watermark
	LogIndexed row.ColumnID = 2 // static: how far the history has followed the stream
	LogValue   row.ColumnID = 3
	LogPurged  row.ColumnID = 4 // in a history: the tombstones that the table had purged before a change
)

const (
	// maxHistories bounds the truncations that a table's history reaches across.
	maxHistories = 32
	// maxFormerNames bounds ChangeLog.FormerNames.
	maxFormerNames = 8
	// logGCGrace is the gc_grace_seconds of the log and of the history's changes.
	logGCGrace = 3600
)

// sequenceTable returns a hidden table whose partitions are sequences of blobs.
func (t *Table) sequenceTable(suffix string, id row.StorageID) *Table {
	blob := func(name string, kind ColumnKind, id row.ColumnID, position int) *Column {
		return &Column{Name: name, Kind: kind, ID: id, Position: position, Type: types.BlobType}
	}
	hidden := &Table{
		place:    t.place,
		Keyspace: t.Keyspace, Name: t.Name + suffix, ID: t.hiddenID(id), Storage: id, Epoch: t.Epoch,
		PartitionKey: []*Column{blob("key", PartitionKey, 0, 0)},
		Clustering:   []*Column{blob("part", Clustering, 0, 0), blob("position", Clustering, 0, 1)},
		Statics:      []*Column{blob("head", Static, LogHead, -1), blob("indexed", Static, LogIndexed, -1)},
		Regulars:     []*Column{blob("value", Regular, LogValue, -1), blob("was_purged", Regular, LogPurged, -1)},
		NextColumn:   LogPurged + 1,
		Options:      TableOptions{GCGraceSeconds: logGCGrace},
	}
	return hidden.Index()
}

func (t *Table) hiddenID(id row.StorageID) [16]byte {
	return md5.Sum(binary.BigEndian.AppendUint32(slices.Clone(t.ID[:]), uint32(id)))
}

// tables returns the hidden tables of t's change log and history. The log may be nil.
func (l *ChangeLog) tables(t *Table) []*Table {
	if l == nil {
		return nil
	}
	list := []*Table{t.sequenceTable("$log", l.Storage)}
	for _, h := range l.History {
		delayed := *t
		delayed.Name, delayed.ID, delayed.Storage = fmt.Sprint(t.Name, "$copy", h.Copy), t.hiddenID(h.Copy), h.Copy
		delayed.Log, delayed.Indexes, delayed.Views, delayed.MigratingSince, delayed.KeyOrder = nil, nil, nil, 0, 0
		// Writes reach the copy up to a retention and an aging period late.
		grace := min(int64(t.Options.GCGraceSeconds)+2*l.Keep+logGCGrace, math.MaxInt32)
		delayed.Options, delayed.servesWholeRows = TableOptions{GCGraceSeconds: int32(grace)}, l.WholeRows()
		delayed.ReadBack = l.Keep
		delayed.missing = t.Missing().At(0).Columns // A purge of the copy has to keep their NULLs.
		list = append(list, t.sequenceTable(fmt.Sprint("$history", h.Changes), h.Changes), &delayed)
	}
	return list
}

// storages returns the storage ids of the log's hidden tables. The log may be nil.
func (l *ChangeLog) storages() []row.StorageID {
	if l == nil {
		return nil
	}
	list := []row.StorageID{l.Storage}
	for _, h := range l.History {
		list = append(list, h.Changes, h.Copy)
	}
	return list
}

// Filling returns the history whose copy has yet to be filled, or nil.
func (l *ChangeLog) Filling() *History {
	if n := len(l.History); n > 0 && l.History[n-1].Since == 0 {
		return &l.History[n-1]
	}
	return nil
}

// alterLog is a step of CREATE TABLE and of ALTER TABLE. It makes the table's log follow its options.
func (e *edit) alterLog(_ *Keyspace, t tableBuilder) error {
	_, setsCDC := e.ch.Options[OptionCDC]
	_, setsHistory := e.ch.Options[OptionHistory]
	if e.ch.More.Log != nil && t.Log != nil && e.ch.RenamesTable() {
		next, kept := *t.Log, t.Log.FormerNames[max(0, len(t.Log.FormerNames)+1-maxFormerNames):]
		next.FormerNames = append(slices.Clone(kept), FormerName{t.Name, e.ch.More.Log.Time})
		t.Log = &next
	}
	if e.ch.More.Log == nil || !setsCDC && !setsHistory {
		return nil
	}
	return e.followLogOptions(t.Table, setsCDC)
}

// RenamesTable reports whether the change gives a table another name.
func (c *Change) RenamesTable() bool { return c.sql().RenameTo != "" }

// NameLeft returns the time until which another table with a change log had the name of t, or 0. A table that has
// forgotten its oldest names may have had any name then. REQUIRES: t has a change log.
func (k *Keyspace) NameLeft(t *Table) (until int64) {
	named := t.Log.Began
	if n := len(t.Log.FormerNames); n > 0 {
		named = t.Log.FormerNames[n-1].Until
	}
	for other := range k.Tables.Having(WithLog) {
		if other.ID == t.ID {
			continue
		}
		if len(other.Log.FormerNames) == maxFormerNames && named > other.Log.Began {
			until = max(until, min(named, other.Log.FormerNames[0].Until))
		}
		for _, former := range other.Log.FormerNames {
			if former.Name == t.Name {
				until = max(until, former.Until)
			}
		}
	}
	return until
}

func (c *LogChange) isReport() bool {
	return c != nil && (c.Started != 0 || c.Claimed != 0 || c.Filled != 0 || c.Expired != 0 || c.Lost != 0)
}

// reportLog records progress. The table keeps its epoch unless it gets a new hidden table, so that
// no running query fails for it.
func (e *edit) reportLog(k *Keyspace, old *Table) Target {
	if old.Log == nil {
		return Target{}
	}
	t := old.rebuilt(old.Epoch, func(*Column) {})
	report := e.ch.More.Log
	t.Log = old.Log.reported(report)
	if h := t.Log.Filling(); h != nil && h.Copy == report.Claimed && h.Filler != report.Filler {
		// The former filler may still be running, and would copy changes from after the history has begun.
		if h.Filler != (vnodes.HostID{}) {
			h.Copy, t.Epoch = e.newStorage(), e.next.Epoch
		}
		h.Filler = report.Filler
	}
	e.own(k).put(t)
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}
}

func (e *edit) followLogOptions(t *Table, setsCDC bool) error {
	want, keep := parseCDC(t.Options.Option(OptionCDC)), int64(parseSpan(t.Options.Option(OptionHistory))/time.Second)
	switch {
	case !want.enabled && setsCDC && keep > 0:
		return about("WITH cdc", badOption("History requires the change log: set history = 'off' too"))
	case keep == 0 && !want.enabled && t.Log != nil && e.next.RecoveryOf(t.Keyspace) != nil: // recovery still requires the log
		kept := *t.Log
		e.setKeep(t, &kept, 0)
		kept.KeyNames, kept.TTL, t.Log = nil, defaultLogTTL, &kept
		return nil
	case keep == 0 && (!want.enabled || t.Log == nil && !setsCDC):
		t.Log, t.LogDeleted = nil, t.LogDeleted || t.Log != nil
		return nil
	case keep == 0 && t.Supports(TraitChangeLog) != nil && t.Options.Option(OptionCDC) == "true":
		return nil // only in the changes that earlier releases have stored
	}
	next := ChangeLog{Streams: defaultStreams, TTL: defaultLogTTL}
	if t.Log != nil {
		next = *t.Log
	} else {
		next.Storage, next.Base, next.Epoch, next.Began = e.newStorage(), t.Storage, e.next.Epoch, e.ch.More.Log.Time
		next.Starting, next.Created = e.ch.Op == AlterTable, e.ch.Op == CreateTable
	}
	if t.Log != nil && e.ch.More.Log.Shows {
		next.Shown = e.ch.More.Log.Time
	}
	if want.streams != 0 && want.streams != next.Streams && t.Log != nil {
		return about("WITH cdc", badOption("The number of streams cannot change from %d: "+
			"disable cdc, which deletes the log, and enable it again", next.Streams))
	}
	if want.streams != 0 {
		next.Streams = want.streams
	}
	if want.ttl != 0 {
		next.TTL = want.ttl
	}
	keep, err := e.followWholeRows(t, &next, want.wholeRows, keep)
	if err != nil {
		return err
	}
	e.setKeep(t, &next, keep)
	t.Log = &next
	t.Options.take(OptionCDC, next.option())
	return nil
}

func (e *edit) newStorage() row.StorageID {
	e.next.Highest++
	return e.next.Highest
}

func (e *edit) setKeep(t *Table, l *ChangeLog, keep int64) {
	now := e.ch.More.Log.Time
	switch {
	case keep == 0:
		l.History, l.Followed = nil, 0
	case l.Keep == 0 && e.ch.Op == CreateTable:
		l.History = []History{e.newHistory(t, now)}
	case l.Keep == 0:
		l.History, l.Followed = []History{e.newHistory(t, 0)}, now-ClockMargin.Microseconds()
	case keep > l.Keep: // older changes are in the copy already
		l.History = slices.Clone(l.History)
		for i := range l.History {
			if h := &l.History[i]; h.Since != 0 {
				h.Since = max(h.Since, now-l.Keep*1e6)
			}
		}
	}
	l.Keep = keep
}

func (e *edit) newHistory(t *Table, since int64) History {
	return History{Base: t.Storage, Changes: e.newStorage(), Copy: e.newStorage(), Since: since}
}

// reported returns the log after a report of progress.
func (l *ChangeLog) reported(report *LogChange) *ChangeLog {
	next := *l
	next.Starting = l.Starting && report.Started != l.Storage
	next.History = slices.DeleteFunc(slices.Clone(l.History), func(h History) bool {
		return h.Copy == report.Expired && h.Until != 0
	})
	if h := next.Filling(); h != nil && h.Copy == report.Filled {
		h.Since = report.Time
	}
	if report.Lost != 0 && !l.KnowsLoss(report.Lost) {
		next.Loss = &Loss{Ring: report.Lost, Times: make([]int64, l.Streams), MayReturn: report.MayReturn}
		for i := range next.Loss.Times {
			if next.Loss.Times[i] = l.LostUpTo(i); len(report.LostStreams) == 0 || slices.Contains(report.LostStreams, i) {
				next.Loss.Times[i] = max(report.Time, l.LostUpTo(i))
			}
		}
	}
	if len(next.History) == 0 {
		next.History = nil
	}
	return &next
}

// KnowsLoss reports whether the loss of a ring, or a later one, is recorded.
func (l *ChangeLog) KnowsLoss(ring uint64) bool { return l.Loss != nil && l.Loss.Ring >= ring }

// LostUpTo returns the time up to which some streams may lack changes because replicas were lost, or 0. Without
// arguments it covers all streams.
func (l *ChangeLog) LostUpTo(streams ...int) (time int64) {
	if l.Loss == nil {
		return 0
	}
	if len(streams) == 0 {
		return slices.Max(l.Loss.Times)
	}
	for _, i := range streams {
		time = max(time, l.Loss.Times[i])
	}
	return time
}

// truncatedLog returns the log of t, which has just got a new storage.
func (e *edit) truncatedLog(t *Table) *ChangeLog {
	if t.Log == nil {
		return nil
	}
	next := *t.Log
	next.Starting, next.Truncated = false, 0 // older writes are refused now
	if e.ch.More.Log != nil {
		next.Truncated = e.ch.More.Log.Time
	}
	if next.Keep == 0 {
		return &next
	}
	if e.ch.More.Log == nil { // the proposer had not learned of the history yet, so the time is unknown
		next.History = []History{e.newHistory(t, 0)}
		return &next
	}
	kept := slices.Clone(next.History[max(0, len(next.History)+1-maxHistories):])
	last := &kept[len(kept)-1]
	last.Until = max(e.ch.More.Log.Time, last.Since)
	now := last.Until
	if last.Since == 0 {
		kept = nil
	}
	next.History = append(kept, e.newHistory(t, now))
	return &next
}

func (r *reader) changeLog(t *Table, l *ChangeLog) {
	if t.Log = l; l == nil {
		return
	}
	if l.Streams < 1 || l.Streams > maxStreams || (l.Keep > 0) != (len(l.History) > 0) ||
		l.Loss != nil && len(l.Loss.Times) != l.Streams ||
		l.WholeRows() && (l.Keep == 0 || len(l.KeyNames) != len(t.PartitionKey)+len(t.Clustering)) {
		r.fail("change log of " + t.Name)
	}
}

// hasEvents reports whether the log, which may be nil, records a loss, a former name or the names of the key.
func (l *ChangeLog) hasEvents() bool {
	return l != nil && (l.Loss != nil || len(l.FormerNames) > 0 || l.WholeRows())
}

// StreamOf returns the stream that has the changes of a token. Streams divide the ring evenly.
func (l *ChangeLog) StreamOf(token vnodes.Token) int {
	stream, _ := bits.Mul64(uint64(token)^1<<63, uint64(l.Streams))
	return int(stream)
}

// StreamKey returns the partition key of a stream in the log's hidden table.
func (l *ChangeLog) StreamKey(stream int) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, uint32(l.Storage)), uint16(stream))
}

// Tokens returns the range of a stream's tokens.
func (l *ChangeLog) Tokens(stream int) vnodes.Range {
	before := func(stream int) vnodes.Token {
		switch stream {
		case 0:
			return vnodes.MinToken
		case l.Streams:
			return vnodes.MaxToken
		}
		last, _ := bits.Div64(uint64(stream-1), math.MaxUint64, uint64(l.Streams))
		return vnodes.Token(last ^ 1<<63)
	}
	return vnodes.Range{Start: before(stream), End: before(stream + 1)}
}
