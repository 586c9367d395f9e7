package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const keyBackupsEnabled = "node/backups_enabled"

// The values of keyLastBackup, keyLastFullBackup and keyBackupsEnabled:
//
//	| version u8 = 1 | Unix seconds i64, big-endian |
const (
	lastBackupVersion = 1
	lastBackupBytes   = 9
)

// backupTimes holds when backups last succeeded.
type backupTimes struct {
	scheduled lastBackup // one that this node ran
	full      lastBackup // one of all tables that included this node, whoever ran it
	enabled   lastBackup // no backup, but the first start with backup_destination
}

// open reads the stored times. One that cannot be read counts as none.
func (b *backupTimes) open(store *storage.Engine) error {
	b.scheduled.store, b.scheduled.key = store, keyLastBackup
	b.full.store, b.full.key = store, keyLastFullBackup
	b.enabled.store, b.enabled.key = store, keyBackupsEnabled
	return errors.Join(b.scheduled.load(), b.full.load(), b.enabled.load())
}

// lastBackup is the time of a backup. It is stored, since otherwise each restart would make an old backup look recent.
type lastBackup struct {
	store *storage.Engine
	key   string
	unix  atomic.Int64 // 0: none
}

func (b *lastBackup) load() error {
	value, err := b.store.GetSystem(b.key)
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
	return b.store.PutSystem(storeapi.Pair{Key: b.key, Value: value})
}

func (b *backupTimes) register(r *metrics.Registry, scheduled bool) {
	started := time.Now()
	r.GaugeFunc("nodedb_backup_done_timestamp_seconds", "Unix time of the last successful scheduled backup, or 0 if there was none.",
		func() float64 { return float64(b.scheduled.unix.Load()) })
	r.GaugeVecFunc("nodedb_backup_age_seconds",
		"Time since the last successful backup of all tables. Before the first, it is absent, or with backup_destination "+
			"the time since the node started.",
		nil, func(emit metrics.Emit) {
			switch unix := max(b.scheduled.unix.Load(), b.full.unix.Load()); {
			case unix != 0:
				emit(time.Since(time.Unix(unix, 0)).Seconds())
			case scheduled:
				emit(time.Since(started).Seconds())
			}
		})
}
