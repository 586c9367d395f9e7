package integrity_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// closedFiles fails to open the files with a suffix, once closed is set.
type closedFiles struct {
	disk.FS
	suffix string
	err    error
	closed atomic.Bool
}

func (f *closedFiles) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if f.closed.Load() && strings.HasSuffix(name, f.suffix) {
		return nil, f.err
	}
	return f.FS.Open(name, options...)
}

func TestScrubDoesNotCallAnInaccessibleFileDamaged(t *testing.T) {
	for _, suffix := range []string{storefile.BlobSuffix, ".sst"} {
		for _, why := range []error{syscall.EMFILE, syscall.EACCES} {
			fs := &closedFiles{FS: disk.Crashable(), suffix: suffix, err: why}
			e := OpenBlobs(t, fs)
			WriteBlobs(t, e, 20)
			Check(t, e.CompactTable(t.Context(), TestTable))
			fs.closed.Store(true)
			so, err := e.Integrity.Scrub(t.Context(), func(*integrity.Scrubbed, int) error { return nil })
			fs.closed.Store(false)
			if len(so.Damage) > 0 || !errors.Is(err, why) {
				t.Errorf("%s, %v: %d files are damaged, and the error is %v", suffix, why, len(so.Damage), err)
			}
			Check(t, e.Close())
		}
	}
}
