package integrity

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

var (
	CutStep      = cutStep
	ErrCutAgain  = errCutAgain
	ReleaseBytes = releaseBytes
)

func (in *Integrity) CheckpointOf(c *cutRecord) string     { return in.checkpointOf(c) }
func (in *Integrity) Cuts() (cuts []*cutRecord, err error) { return in.cuts() }
func (in *Integrity) OpenFile(ctx context.Context, task *sched.Task, path string) (*sstable.Reader, error) {
	return in.openFile(ctx, task, path)
}
func (in *Integrity) Renew(ctx context.Context, f *pebble.SSTableInfo) error { return in.renew(ctx, f) }

func (in *Integrity) SalvageIn(dir string)   { in.salvageDir = dir }
func (in *Integrity) ReleaseAfter(bytes int) { in.releaseBytes = bytes }
