package snapshot

import (
	"testing"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// changingRing gets a new ring just before it is pinned.
type changingRing struct{ beforePin func() }

func (changingRing) View() *view.View       { return view.New(1, vnodes.NewRing(1, nil), schema.Empty()) }
func (changingRing) Config() *config.Config { return &config.Config{} }

func (c changingRing) Pin() (*metalog.State, func()) {
	c.beforePin()
	return &metalog.State{RingEpoch: 2, Catalog: schema.Empty()}, func() {}
}

// Spans and automatic replication change the ring without an operator.
func TestASnapshotFlushesAgainIfTheRingChanges(t *testing.T) {
	fs := disk.Memory()
	store, openErr := storage.Open(core.Options{FS: fs, Dir: "/store"})
	hlc := clock.New(clock.Options{})
	if openErr != nil {
		t.Fatal(openErr)
	}
	defer func() { _ = store.Close() }()
	var flushed uint64
	ring := changingRing{beforePin: func() {
		flushed = store.FileBytes()
		if err := store.PutSystem(storeapi.Pair{Key: "late", Value: []byte("write")}); err != nil {
			t.Error(err)
		}
	}}
	k := &Keeper{Shelf: &Shelf{FS: fs, Dir: "/snapshots", Store: store}, Store: store, Clock: hlc, Cluster: ring}
	if _, err := k.Take(t.Context(), "s", 0); err != nil {
		t.Fatal(err)
	}
	if store.FileBytes() == flushed {
		t.Error("the write before the new ring was not flushed")
	}
}
