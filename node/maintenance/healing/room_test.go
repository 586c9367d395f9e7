package healing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestRepeatedReplacementsKeepOneCompleteStore(t *testing.T) {
	fs, now := disk.Crashable(), time.Unix(0, 0)
	d := OpenDirectory(fs, &config.Config{Data: "/data"}, func() time.Time { return now }, slog.New(slog.DiscardHandler))
	replace := func(unreadable error) string {
		now = now.Add(time.Hour)
		h := Handover{Dir: d, State: func() *metalog.State { return nil },
			Open: func(context.Context, string, *metalog.State) (*storage.Engine, error) { return nil, unreadable }}
		err := errors.Join(disk.MakeDir(fs, "/data/store"), d.setAside(), h.step(t.Context(), new(background.Run)))
		if err != nil {
			t.Fatal(err)
		}
		return now.UTC().Format(asideName)
	}
	wantKept := func(want ...string) {
		t.Helper()
		if got := d.asideNames(); !slices.Equal(got, want) {
			t.Fatalf("the node keeps %v, want %v", got, want)
		}
	}
	first := replace(nil)
	incomplete := replace(errors.New("unreadable"))
	wantKept(first, incomplete)
	for range 3 {
		wantKept(incomplete, replace(nil))
	}
}
