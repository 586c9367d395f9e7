package storefile

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// recordedFile keeps what is written to it, and fails one write.
type recordedFile struct {
	BlackHole
	data           []byte
	writes, failAt int
	synced         int
}

func (f *recordedFile) Write(p []byte) (int, error) {
	if f.writes++; f.writes == f.failAt {
		return 0, syscall.ENOSPC
	}
	f.data = append(f.data, p...)
	return len(p), nil
}

func (f *recordedFile) Sync() error     { f.synced = len(f.data); return nil }
func (f *recordedFile) SyncData() error { return f.Sync() }

func TestTableFileWritesLargePieces(t *testing.T) {
	want := make([]byte, 2*TableWriteBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for _, sync := range []func(vfs.File) error{vfs.File.Sync, vfs.File.SyncData} {
		for failAt := range 4 {
			under := &recordedFile{failAt: failAt}
			f := &tableFile{File: under}
			for rest := want; len(rest) > 0; rest = rest[min(len(rest), 5000):] {
				_, _ = f.Write(rest[:min(len(rest), 5000)]) // the sync has to report a failure too
			}
			err := sync(f)
			if failAt > 0 {
				if !errors.Is(err, syscall.ENOSPC) || !errors.Is(f.Close(), syscall.ENOSPC) || under.writes != failAt {
					t.Errorf("write %d failed: the sync returned %v after %d writes", failAt, err, under.writes)
				}
				continue
			}
			if err != nil || !bytes.Equal(under.data, want) || under.synced != len(want) || under.writes != 3 {
				t.Errorf("%d of %d bytes were synced, in %d writes: %v", under.synced, len(want), under.writes, err)
			}
		}
	}
}
