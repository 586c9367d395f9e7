package api

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/node/host/doctor"
)

// ringAt is a status in which the member "b" has a state; "" means that it has left.
func ringAt(epoch uint64, state string, losses ...LostKeyspace) Status {
	s := Status{Epoch: epoch, Nodes: []RingNode{{HostID: "1", Address: "a", State: "up"}}, Losses: losses}
	if state != "" {
		s.Nodes = append(s.Nodes, RingNode{HostID: "2", Address: "b", State: state})
	}
	return s
}

func TestFollowMoveSucceedsOnlyOnceTheMemberHasLeft(t *testing.T) {
	lost := LostKeyspace{Name: "shop", Gone: 0.25}
	for name, c := range map[string]struct {
		statuses  []Status
		said, err string
	}{
		"cancelled":        {statuses: []Status{ringAt(5, "leaving"), ringAt(6, "up")}, err: "was cancelled"},
		"the cancellation": {statuses: []Status{ringAt(6, "up")}},
		"a node is behind": {statuses: []Status{ringAt(5, "leaving"), ringAt(4, "up"), ringAt(5, "down"), ringAt(6, "")}},
		"removed": {statuses: []Status{ringAt(5, "removing", lost), ringAt(5, "removing", lost), ringAt(6, "")},
			said: "Data is lost: the removed nodes held the only replicas of 25.0% of keyspace shop. Restore it from a backup.\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				rest := c.statuses[1:]
				err := FollowMove(t.Context(), &c.statuses[0], "b", &out, false, func(_ string, s *Status) error {
					*s, rest = rest[0], rest[1:]
					return nil
				})
				if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
					t.Errorf("error %v, want %q", err, c.err)
				}
				if out.String() != c.said || len(rest) > 0 {
					t.Errorf("said %q, and ended %d statuses early", out.String(), len(rest))
				}
			})
		})
	}
}

func TestAStalledMoveIsExplainedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		r := StallReporter{Out: &out}
		observe := func(copied int) {
			r.Observe(&Status{Nodes: []RingNode{{Copied: copied}}}, func(d *doctor.Diagnosis) error {
				d.Findings = []doctor.Finding{{Check: "swap"}, {Check: "move", Subject: "b", Problem: "waits for c"}}
				return nil
			})
			time.Sleep(stallAfter)
		}
		for copied := range 3 {
			observe(copied)
		}
		if out.Len() > 0 {
			t.Errorf("a move that makes progress is explained: %q", out.String())
		}
		observe(2)
		observe(2)
		if out.String() != "b waits for c\n" {
			t.Errorf("said %q", out.String())
		}
	})
}
