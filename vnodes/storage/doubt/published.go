package doubt

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Pebble (2.1.7) lets go of a memtable when a write is in it, and only then publishes the write, so that readers see it. A flush that comes between the two merges the
// write with the older ones under its key into one entry, which carries the write's sequence number. Until the write is published, readers see neither it nor what it was
// merged with: a row that was there is gone, or older than it was. That takes a flush shorter than the time for which a thread stands still, so it is rare, and short;
// but a read that has seen a row must not see less of it later, and what such a read gave would stay in the row cache.
//
// So each flush is counted when it begins. An entry in the log that is written after that is published behind all writes of the flush (Tracker.Published). A read is taken
// as it is if every flush was published when it began, as nearly all are, or if nothing that it reads was being written meanwhile: else it waits for such an entry, and
// reads again. Whatever changes content under a key therefore counts itself in the words of Tracker, before it gives a batch to Pebble and until Pebble has returned.

// FlushBegins counts a flush. Its memtables are full, and no write goes into them any more. Pebble's lock is held.
func (d *Tracker) FlushBegins() {
	d.Flushes.Add(1)
	d.ask()
}

// Glance is what a reader notes before it opens anything of Pebble.
type Glance struct {
	of        *Tracker
	word      *atomic.Uint64
	was       uint64
	published uint64
}

func (d *Tracker) glance(word *atomic.Uint64) Glance {
	return Glance{d, word, word.Load(), d.Published.Load()}
}

// GlanceFor precedes a read.
func (d *Tracker) GlanceFor(spec *storeapi.ReadSpec) Glance {
	if spec.Key == nil {
		return d.GlanceAll()
	}
	return d.GlanceAt(SlotOf(spec.Storage, spec.Token))
}

// GlanceSystem precedes a read of system entries.
func (d *Tracker) GlanceSystem() Glance { return d.glance(&d.system) }

// AtRest reports whether nothing was in doubt at the glance.
func (g *Glance) AtRest() bool { return g.was&Mask == 0 }

// Unchanged reports whether no write was in doubt at the glance, and none has begun since.
func (g *Glance) Unchanged() bool { return g.AtRest() && g.word.Load() == g.was }

// SawAll reports whether no flush can have hidden anything from who read since the glance.
func (g *Glance) SawAll() bool {
	return g.of.Flushes.Load() == g.published || g.Unchanged()
}

// GlanceAll precedes a read of any partitions, and GlanceAt that of one.
func (d *Tracker) GlanceAll() Glance           { return d.glance(&d.All) }
func (d *Tracker) GlanceAt(slot uint16) Glance { return d.glance(&d.Slots[slot].Word) }
