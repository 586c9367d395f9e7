package healing

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestResumeFinishesWhatACrashInterrupted(t *testing.T) {
	const name = "20260101T000000.000Z"
	const inData, inTablespace = "/data/damaged/" + name + "/store", "/cold/damaged/" + name + "/store"
	at := func(name string, s stage) record { return record{Aside: []asideStore{{Name: name, Stage: s}}} }
	for title, c := range map[string]struct {
		record        record
		before, after []string
		needed        int
	}{
		"a move":         {at(name, moving), []string{"/data/store", inTablespace}, []string{inData, inTablespace}, 1},
		"a deletion":     {at(name, deleted), []string{"/data/store", inData, inTablespace}, []string{"/data/store"}, 0},
		"a damaged name": {at("..", deleted), []string{"/data/store", inData}, []string{"/data/store", inData}, 0},
		"release 0.7":    {record{Replacing: true}, []string{inData}, []string{inData}, 1},
	} {
		fs, settings := disk.Crashable(), &config.Config{Data: "/data"}
		c.record.Version = recordVersion
		err := errors.Join(disk.MakeDir(fs, "/cold"),
			tablespace.Attach(fs, "/data", []tablespace.Tablespace{{Name: "cold", Dir: "/cold"}}),
			fs.RemoveAll("/cold/store"), fs.RemoveAll("/data/store"), disk.WriteJSON(fs, "/data", RecordFile, c.record))
		for _, dir := range c.before {
			err = errors.Join(err, disk.MakeDir(fs, dir))
		}
		d := OpenDirectory(fs, settings, time.Now, slog.New(slog.DiscardHandler))
		if err := errors.Join(err, d.Resume()); err != nil {
			t.Fatal(title, err)
		}
		left := slices.DeleteFunc([]string{"/data/store", inData, inTablespace}, func(dir string) bool {
			_, err := fs.Stat(dir)
			return err != nil
		})
		if !slices.Equal(left, c.after) || len(d.NeededFolders()) != c.needed {
			t.Errorf("%s: the disks have %v, and %v is needed", title, left, d.NeededFolders())
		}
	}
}

func TestAnIncompleteStoreIsDeletedLastAndOnlyToJoin(t *testing.T) {
	stores := []asideStore{{Name: "a", Incomplete: "unreadable"}, {Name: "b"}, {Name: "c"}}
	for _, c := range []struct {
		stores int
		joins  bool
		want   string
	}{{3, true, "b"}, {3, false, "b"}, {1, true, "a"}, {1, false, ""}, {0, true, ""}} {
		if s, ok := nextToDelete(stores[:c.stores], c.joins); s.Name != c.want || ok != (c.want != "") {
			t.Errorf("%+v: got %q, %t", c, s.Name, ok)
		}
	}
}

func TestAHandoverSendsOnlyWhatNoPurgeHasPassed(t *testing.T) {
	inRound := row.Horizon{Closed: 20, Sealed: 20, Agreed: 10}
	for _, c := range []struct {
		horizon    row.Horizon
		timestamp  int64
		sent       int
		incomplete bool
	}{
		{row.NoHorizon, 1, 1, false}, {inRound, 10, 0, false}, {inRound, 11, 1, false},
		{inRound.Reopen(5), 20, 0, true}, {inRound.Reopen(5), 21, 1, false},
	} {
		var handover transfer
		header := row.Header{Deletion: c.timestamp}
		handover.trim(&schema.Table{}, c.horizon, &row.Mutation{Header: header.Append(nil)})
		if handover.sent != c.sent || (handover.incomplete != "") != c.incomplete {
			t.Errorf("%+v: sent %d, incomplete: %q", c, handover.sent, handover.incomplete)
		}
	}
}
