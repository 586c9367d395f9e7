package pgcatalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/vnodes/types"
)

func init() {
	fill("pg_locks", "locktype database relation classid objid objsubid virtualtransaction pid mode granted waitstart "+
		"fastpath=f", (*reader).lockRows)
	define("pg_blocking_pids", 1, (*reader).blockingPIDs, types.NewArray(types.IntType), bigint)
}

// lockModes has PostgreSQL's name for each mode, or for the mode that it would take in its place.
var lockModes = map[locks.Mode]string{
	locks.AccessShare: "AccessShareLock", locks.Read: "AccessShareLock", locks.KeyShare: "AccessShareLock",
	locks.RowShare: "RowShareLock", locks.RowExclusive: "RowExclusiveLock",
	locks.ShareUpdateExclusive: "ShareUpdateExclusiveLock", locks.Share: "ShareLock",
	locks.ShareRowExclusive: "ShareRowExclusiveLock", locks.AccessExclusive: "AccessExclusiveLock",
	locks.Sole: "AccessExclusiveLock", locks.KeyChange: "AccessExclusiveLock",
	locks.Exclusive: "ExclusiveLock", locks.SoleWriter: "ExclusiveLock", locks.Atomic: "ExclusiveLock",
}

// lockTarget is the columns of pg_locks that say what is locked.
type lockTarget struct {
	kind                         string
	database                     int64
	relation, class, object, sub any
}

// lockRows shows the locks of the session's database on all nodes.
func (r *reader) lockRows(emit emit) {
	var all []locks.Status
	r.wait(func() { all = r.host.LockService().Statuses() })
	type shown struct {
		owner      locks.ID
		name, mode string
		granted    bool
	}
	relations, seen := r.relationsByLock(), map[shown]bool{}
	for _, l := range all {
		target, visible := r.targetOf(l, relations)
		row := shown{l.Owner.ID, l.Name, lockModes[l.Mode], l.Since == 0}
		if !visible || seen[row] {
			continue
		}
		seen[row] = true
		emit(target.kind, target.database, target.relation, target.class, target.object, target.sub,
			strconv.Itoa(int(l.Owner.PID))+"/"+strconv.FormatUint(l.Owner.ID.Number, 10),
			choose[any](l.Owner.PID != 0, int(l.Owner.PID), nil), row.mode, row.granted,
			choose[any](row.granted, nil, time.UnixMicro(l.Since)))
	}
}

// wait lets other queries use the processor while this one asks other nodes.
func (r *reader) wait(ask func()) {
	if r.x.Pace == nil {
		ask()
		return
	}
	r.x.Pace.Wait(ask)
}

func (r *reader) relationsByLock() map[string]*relation {
	byLock := map[string]*relation{}
	for _, rel := range r.relations {
		if rel.kind == "r" && rel.table != nil {
			byLock[locks.Table(rel.table).Name()] = rel
		} else if rel.in.keyspace != nil {
			byLock[locks.Object(rel.in.keyspace.Name, rel.name, false).Name()] = rel
		}
	}
	return byLock
}

func (r *reader) targetOf(l locks.Status, relations map[string]*relation) (target lockTarget, visible bool) {
	if name, ok := l.Advisory(); ok {
		return r.advisoryTarget(name)
	}
	kind, rel := "relation", relations[l.Name]
	if storage, ok := l.RowOf(); ok {
		if t, ok := r.Schema.TableByStorage(storage); ok {
			kind, rel = "tuple", relations[locks.Table(t).Name()]
		}
	}
	if rel == nil {
		return target, false
	}
	database := cmp.Or(r.databaseOIDs[r.Schema.DatabaseOf(rel.in.keyspace.Name)], databaseOID)
	return lockTarget{kind: kind, database: database, relation: rel.oid}, true
}

// advisoryTarget reads the name that package sqlsession gives an advisory lock: "1 of shop" or "1, 2 of shop".
// The keys of other databases are shown only to a role that may read system_views.lock_waits.
func (r *reader) advisoryTarget(name string) (target lockTarget, visible bool) {
	key, database, _ := strings.Cut(name, " of ")
	first, second, isPair := strings.Cut(key, ", ")
	low, err := strconv.ParseInt(first, 10, 64)
	high := low >> 32
	if isPair {
		high = low
		low, err = strconv.ParseInt(second, 10, 64)
	}
	return lockTarget{
		kind: "advisory", database: cmp.Or(r.databaseOIDs[database], databaseOID),
		class: int64(uint32(high)), object: int64(uint32(low)), sub: choose(isPair, 2, 1),
	}, err == nil && (database == r.Session.Database || r.mayRead("system_views", "lock_waits"))
}

func (r *reader) blockingPIDs(a arguments) any {
	var waits []locks.Waiting
	if r.host != nil {
		r.wait(func() { waits = r.host.LockService().Waits() })
	}
	pids := []int64{}
	for _, w := range waits {
		if int64(w.Waiter.PID) == a.number(0) {
			pids = append(pids, int64(w.Blocker.PID))
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}
