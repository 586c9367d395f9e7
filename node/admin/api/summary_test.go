package api

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/antientropy/purge"
)

// Of 100 nodes in three racks, one rack is down, one node has a stalled disk, and one joins.
func TestAHundredNodesFitAScreen(t *testing.T) {
	status, plan, space := &Status{}, &RingPlan{}, &Space{Tables: make([]purge.TableSpace, 1)}
	for i := range 100 {
		n := RingNode{
			Address: fmt.Sprint("10.0.0.", 100+i), DC: "east", Rack: fmt.Sprint("rack", i%3), State: "up", HostID: someHostID,
			DataBytes: uint64(i) << 30, DiskStalled: i == 99, CQLAddress: "10.0.0.1:1", LostHints: 1,
		}
		m := PlanMember{Address: n.Address, DC: n.DC, Rack: n.Rack, Before: 0.01, After: 0.01}
		if i%3 == 1 {
			n.State, n.Unreported, n.DataBytes = "down", true, 0
		} else if i == 98 {
			n.State, n.Ranges, n.Copied, m.Before = "joining", 40, 10, 0
		}
		m.State = n.State
		status.Nodes, plan.Nodes = append(status.Nodes, n), append(plan.Nodes, m)
		space.Tables[0].Nodes = append(space.Tables[0].Nodes, purge.NodeSpace{Address: n.Address, DiskBytes: n.DataBytes})
	}
	for want, write := range map[string]func(io.Writer, Detail){
		`35 of 100\n.*\nup +10.0.0.199(?s:.*)rack1 +33 +0 +33 (?s:.*)10 of 40`: func(w io.Writer, d Detail) {
			PrintStatusWithin(w, status, maxStatusWidth, d)
		},
		`10.0.0.198 .*joining`:                      func(w io.Writer, d Detail) { PrintRing(w, plan, d) },
		`rack0 │ +34 │ 34.0%`:                       func(w io.Writer, d Detail) { PrintPlan(w, plan, d) },
		`COUNTED\n10.0.0.199 (?s:.*)total +3.3 TiB`: func(w io.Writer, d Detail) { PrintTableStatus(w, space, d) },
	} {
		var short, long strings.Builder
		write(&short, Summary)
		if got := short.String(); strings.Count(got, "\n") > 32 || !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("want a screen with %s, got\n%s", want, got)
		}
		write(&long, AllNodes)
		for _, n := range plan.Nodes {
			if !strings.Contains(long.String(), n.Address) {
				t.Fatalf("%s is missing in\n%s", n.Address, &long)
			}
		}
	}
}
