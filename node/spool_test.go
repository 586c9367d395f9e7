package node

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// TestSpoolIsRemovedAfterCrash also shows that uploads go through the node's file system, which is what encrypts them.
func TestSpoolIsRemovedAfterCrash(t *testing.T) {
	fs, room := disk.Crashable(), func() error { return nil }
	spool, err := openSpool(fs, "data", room)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := spool(); err != nil {
		t.Fatal(err)
	}
	if names, err := fs.List("data/spool"); err != nil || len(names) != 1 {
		t.Fatalf("during an upload: %v, %v", names, err)
	}
	if _, err := openSpool(fs, "data", room); err != nil {
		t.Fatal(err)
	}
	if names, _ := fs.List("data/spool"); len(names) != 0 {
		t.Errorf("after the next start: %v", names)
	}
}
