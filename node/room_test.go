package node

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"nodedb/node/config"
	"nodedb/vnodes/disk"
)

func TestWhatAReplacementNeeds(t *testing.T) {
	nodes := []PlanMember{{Address: "a", DC: "x", Before: .5, After: .5}, {Address: "dead", DC: "x", Before: .5}, {Address: "b", DC: "x", After: .5}}
	for spare, want := range map[uint64]bool{999: true, 1000: false} {
		if err := overflow(nodes, []*diskReport{{Data: 1000}, nil, {Spare: spare}}); (err != nil) != want {
			t.Errorf("room for %d of 1000 bytes: %v", spare, err)
		}
	}
}

// smallDisk has so much room beyond storage's reserve.
type smallDisk struct {
	disk.FS
	spare atomic.Uint64
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 256<<20 + d.spare.Load(), TotalBytes: 1 << 30}, nil
}

// heardLines is a log to wait on.
type heardLines chan string

func (h heardLines) Write(line []byte) (int, error) {
	h <- string(line)
	return len(line), nil
}

func (h heardLines) await(t *testing.T, text string) {
	t.Helper()
	for late := time.After(30 * time.Second); ; {
		select {
		case line := <-h:
			if strings.Contains(line, text) {
				return
			}
		case <-late:
			t.Fatalf("the log never said %q", text)
		}
	}
}

func TestAJoinWaitsForRoom(t *testing.T) {
	first, c, fs, log := startAlone(t), config.Default(), &smallDisk{FS: disk.Crashable()}, make(heardLines, 1000)
	if err := first.engine.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Listen, c.Data, c.Join = first.Config.Listen+"1", "data", []string{first.Config.Listen}
	n, err := Start(t.Context(), Options{Config: c, FS: fs, Logger: slog.New(slog.NewTextHandler(log, nil)), Progress: func(string) {}, Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close(context.Background()) }()
	log.await(t, "has room for 0 B")
	if d, _ := n.diagnose(nil); !strings.Contains(fmt.Sprint(d.Findings), "has room for 0 B") {
		t.Errorf("the doctor finds %v", d.Findings)
	}
	fs.spare.Store(1 << 20)
	log.await(t, "to=normal")
}
