package snapshot

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

func TestASnapshotWithALeaseLastsWhileItIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Memory()
		store, err := storage.Open(core.Options{FS: fs, Dir: "/store"})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = store.Close() }()
		flushed, err := store.Integrity.FlushForCheckpoint(t.Context())
		h := &Shelf{FS: fs, Dir: "/snapshots", Store: store, Logger: slog.New(slog.DiscardHandler)}
		for name, lease := range map[string]int{"abandoned": 10, "always": 0, "first": 10, "second": 10} {
			err = errors.Join(err, h.Take(&Snapshot{Name: name, Lease: lease}, &metalog.State{Catalog: schema.Empty()}, nil, flushed))
		}
		if err != nil {
			t.Fatal(err)
		}
		expect := func(when string, want ...string) {
			t.Helper()
			err := h.Expire(time.Now())
			if names, _ := h.names(); err != nil || !slices.Equal(names, want) {
				t.Errorf("%s: %v are left, want %v; the error is %v", when, names, want, err)
			}
		}

		time.Sleep(9 * time.Second)
		expect("within the lease", "abandoned", "always", "first", "second")
		for _, name := range []string{"first", "second", "unknown"} {
			h.Renew(name)
		}
		time.Sleep(9 * time.Second)
		expect("after a renewal", "always", "first", "second")
		if len(h.leases.renewed) != 3 {
			t.Errorf("renewals are kept for %v", h.leases.renewed)
		}

		h = &Shelf{FS: fs, Dir: "/snapshots", Store: store, Logger: slog.New(slog.DiscardHandler)}
		h.Renew("second")
		expect("after a restart", "always", "second")
	})
}
