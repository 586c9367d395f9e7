package storage_test

import (
	"context"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// TestEngineAgainstTwin writes the same to a table on disk, a memory table and the twin, and compares pages byte for
// byte.
func TestEngineAgainstTwin(t *testing.T) { againstTwin(t, core.OnDisk) }

// A table that gets and loses blob files answers as any other.
func TestBlobFilesAgainstTwin(t *testing.T) {
	testscale.Require(t, testscale.CI)
	againstTwin(t, core.InBlobFiles, core.InBlobFiles, core.InBlobFiles)
}

func againstTwin(t *testing.T, kinds ...core.TableKind) {
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &TwinState{T: t, FS: fs, Kinds: kinds, E: OpenKind(t, fs, kinds[0]), Disk: Twin{}, Memory: Twin{}}
		defer func() { FailRapid(t, s.E.Close()) }()
		t.Repeat(map[string]func(*rapid.T){
			"write":         s.Write,
			"write more":    s.Write,
			"read":          s.Read,
			"read again":    s.Read,
			"read all":      s.ReadAll,
			"flush":         s.Flush,
			"compact":       s.Compact,
			"compact table": func(t *rapid.T) { FailRapid(t, s.E.CompactTable(context.Background(), TestTable)) },
			"reopen":        s.Reopen,
			"delete range":  s.DeleteRange,
		})
	})
}
