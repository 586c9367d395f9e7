package node

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/metrics"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// The value of keyLastBackup:
//
//	| version u8 = 1 | Unix seconds i64, big-endian |
const (
	lastBackupVersion = 1
	lastBackupBytes   = 9
)

// lastBackup is the time of the last scheduled backup that succeeded. It is stored, since otherwise each restart would
// make an old backup look recent.
type lastBackup struct {
	store *storage.Engine
	unix  atomic.Int64 // 0: none
}

func (b *lastBackup) load() error {
	value, err := b.store.GetSystem(keyLastBackup)
	if err != nil || value == nil {
		return err
	}
	if len(value) != lastBackupBytes || value[0] != lastBackupVersion {
		return fmt.Errorf("the stored value %x has an unknown format", value)
	}
	b.unix.Store(int64(binary.BigEndian.Uint64(value[1:])))
	return nil
}

func (b *lastBackup) set(at time.Time) error {
	b.unix.Store(at.Unix())
	value := binary.BigEndian.AppendUint64([]byte{lastBackupVersion}, uint64(at.Unix()))
	return b.store.PutSystem(storage.Pair{Key: keyLastBackup, Value: value})
}

func (b *lastBackup) register(r *metrics.Registry, scheduled bool) {
	started := time.Now()
	r.GaugeFunc("nodedb_backup_done_timestamp_seconds", "Unix time of the last successful scheduled backup, or 0 if there was none.",
		func() float64 { return float64(b.unix.Load()) })
	r.GaugeVecFunc("nodedb_backup_age_seconds",
		"Time since the last successful scheduled backup, or since the node started if there was none. Absent without backup_destination.",
		nil, func(emit metrics.Emit) {
			switch unix := b.unix.Load(); {
			case !scheduled:
			case unix == 0:
				emit(time.Since(started).Seconds())
			default:
				emit(time.Since(time.Unix(unix, 0)).Seconds())
			}
		})
}
