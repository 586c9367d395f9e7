package stall

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// ProbeFile is the name of the probe's file. It is unlinked as soon as it is open.
	ProbeFile = "disk-probe"
	// probePause is the pause after a fast probe.
	probePause = 1500 * time.Millisecond
	// maxProbeBytes bounds the probe's file, which grows by one byte for each probe.
	maxProbeBytes = 2048
)

// diskProbe gives Sample calls to look at while the node is idle, or avoided.
type diskProbe struct {
	disk *Detector
	fs   disk.FS
	name string
	file vfs.File // nil: the next probe creates it
	size int64
}

// Probe writes, syncs and reads a file in a directory at intervals, until ctx ends.
func (s *Detector) Probe(ctx context.Context, fs disk.FS, dir string) {
	p := &diskProbe{disk: s, fs: fs, name: fs.PathJoin(dir, ProbeFile)}
	defer p.close()
	background.Loop(ctx, background.Job{Name: "disk_probe", Control: true, Pause: probePause, Step: p.step})
}

func (p *diskProbe) step(_ context.Context, run *background.Run) error {
	began := time.Now()
	err := p.probe()
	if time.Since(began) > storeapi.DiskSamplePause { // a pause would look like a fast disk
		run.After(0)
	}
	if err != nil || p.size >= maxProbeBytes {
		p.close()
	}
	if err != nil {
		return fmt.Errorf("cannot probe the disk with %s: %w", p.name, err)
	}
	return nil
}

func (p *diskProbe) probe() error {
	defer p.disk.End(p.disk.Begin(&p.name, false))
	if p.file == nil {
		f, err := p.fs.Create(p.name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		p.file, p.size = f, 0
		_ = p.fs.Remove(p.name) // where an open file cannot be removed, the next Create replaces it
	}
	var one [1]byte
	_, err := p.file.Write(one[:])
	if err = errors.Join(err, p.file.SyncData()); err != nil {
		return err
	}
	p.size++
	dropCachedPages(p.file)
	_, err = p.file.ReadAt(one[:], 0)
	return err
}

func (p *diskProbe) close() {
	if p.file != nil {
		_ = p.file.Close() // it holds no data
		p.file = nil
	}
}
