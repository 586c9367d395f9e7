package storage

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
)

// A log that ends in bytes that are no record was torn by the crash, or corrupted where it had been synced: then what
// was acknowledged behind would be lost in silence. Pebble v2.1.7 decides by synced offsets in later chunks, but counts
// only the last, partial block of each write into them (LogWriter.flushLoop), so that under load they lag far behind,
// and looks only in later blocks. So the log gets witnesses of our own: after a sync, an entry (Pebble's LogData, which
// it skips) with the same record as the witness file gets (package witness). The next commit syncs that entry, so it outlasts
// a power loss that takes the end of the witness file. A witness behind the end of a log's records that vouches for
// bytes beyond that end is proof of corruption.

// logState is how far the current log was synced.
type logState struct {
	number uint64
	synced atomic.Int64 // bytes
	log    *guardFile   // nil: of a manifest
}

// witnessSync writes a witness if the log has been synced further since the last one. It is not synced itself. Called
// by the sync waiter and by others that waited for a sync; one witness a sync is enough, so a lost race only costs one
// more.
func (s *syncer) witnessSync() {
	state := s.log.Load()
	if state == nil || s.failed.Load() != nil {
		return
	}
	synced := state.synced.Load()
	if s.witnessed.Swap(synced) == synced {
		return
	}
	var buf [witness.RecordBytes]byte
	if err := s.db.LogData(witness.AppendRecord(buf[:0], witness.OfLog(state.number), synced), pebble.NoSync); err != nil {
		s.logger.Warn("storage: cannot record the synced position in the commit log", "err", err)
	}
}

// removeLogs removes all logs of a store that was flushed to its last write, and closed: its tables hold what they do.
// Pebble keeps five that it has no use for, each as large as a memtable, to write over; but it never writes over those
// of an earlier process, only removes them, at its start. The manifest's edit that made them superfluous is synced,
// and witnessed (guardFS.Remove). A log that comes back in a power loss is an old one, which Pebble removes, or the
// last, which is empty.
func (e *Store) removeLogs() error {
	e.fs.witness.ReleaseLogs()
	names, err := e.fs.List(e.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, ok := storefile.LogNumber(name); ok {
			if err := e.fs.Remove(e.fs.PathJoin(e.dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
