package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
)

var (
	// A table or index gets dead runs once a read passes trackFromSteps of Pebble's keys, and more than
	// trackFromRatio for each live entry.
	trackFromSteps = sizes.Vary("storage.trackFromSteps", 256, 2)
	trackFromRatio = sizes.Vary("storage.trackFromRatio", 4, 1)
)

// deadView is one read's access to the dead runs of a table or index. The zero value has no runs.
type deadView struct {
	deadrun.Moment
	core   *engineCore
	id     row.StorageID
	glance glance
}

// viewDead precedes the opening of a cursor. e may be nil.
func (e *engineCore) viewDead(from source, id row.StorageID) deadView {
	if e == nil {
		return deadView{}
	}
	v, runs := deadView{core: e, id: id}, e.dead.Of(id)
	if runs == nil || !fault.DeadRuns.Allowed() {
		return v
	}
	runs.NoteUse(e.counts.reads.Load())
	v.glance = e.doubt.glanceAll()
	switch from := from.(type) {
	case *pebble.DB:
		v.Moment = runs.Moment()
	case *pinSource:
		v.Moment = from.dead[id]
	}
	return v
}

// end counts the steps of a cursor that has found some live entries. If the read could have skipped most of these
// steps, the table gets dead runs.
func (v *deadView) end(cur *pebbleCursor, live int, couldSkip bool) {
	if v.core == nil {
		return
	}
	steps := cur.steps()
	v.core.counts.steps.Add(uint64(steps))
	if couldSkip && v.Runs == nil && steps >= trackFromSteps && steps > trackFromRatio*live {
		v.core.dead.Track(v.id, v.core.counts.reads.Load(), v.core.hot.lockAll)
	}
}

// inDoubt reports whether a partition may have a write that is not durable.
func (v *deadView) inDoubt(token vnodes.Token) bool {
	return v.core.doubt.has(doubtSlot(v.id, token))
}
