package snapshot

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

func TestWhatOutlastsAPowerLossAndItsTime(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs, now := disk.Crashable(), time.Unix(1e9, 0)
	store, err := storage.Open(core.Options{FS: fs, Dir: "/store"})
	must(err)
	defer func() { must(store.Close()) }()
	flushed, err := store.Integrity.FlushForCheckpoint(t.Context())
	must(err)
	h := &Shelf{FS: fs, Dir: "/snapshots", Store: store}
	for name, expires := range map[string]time.Time{"always": {}, "later": now.Add(time.Second), "over": now.Add(-time.Second)} {
		must(h.Take(&Snapshot{Name: name, Expires: expires}, &metalog.State{Catalog: schema.Empty()}, nil, flushed))
	}
	h.FS, err = disk.Cut{}.Clone(fs)
	must(err)
	must(h.markUnfinished("unfinished", true))
	must(h.FS.MkdirAll("/snapshots/unfinished", 0o755))
	must(h.FS.Link("/store/nodedb-format", "/snapshots/unfinished/000001.sst"))
	must(h.Expire(now))
	if names, _ := h.names(); !slices.Equal(names, []string{"always", "later"}) {
		t.Errorf("left: %v", names)
	}
	must(h.FS.Link("/store/nodedb-format", "/snapshots/later/000001.sst"))
	must(h.FS.Remove("/snapshots/later/" + description))
	err = h.Expire(now)
	if names, _ := h.FS.List(h.Dir); err == nil || len(names) != 2 {
		t.Errorf("a snapshot that has lost its metadata: the error is %v, and %v are left", err, names)
	}
	if _, err := h.Open("always", "../../store/LOCK"); !errors.Is(err, ErrInvalid) || !errors.Is(h.Clear("../store"), ErrInvalid) {
		t.Errorf("a name leads out of the folder: %v", err)
	}
}
