package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ringOf has a node with four tokens for each DATACENTER/RACK. Those of the datacenter "tie" have none.
func ringOf(places []string, statuses ...vnodes.Datacenter) *vnodes.Ring {
	var nodes []vnodes.Node
	for i, place := range places {
		n := vnodes.Node{ID: vnodes.HostID{byte(i + 1)}}
		n.DC, n.Rack, _ = strings.Cut(place, "/")
		for k := 0; k < 4 && n.DC != "tie"; k++ {
			n.Tokens = append(n.Tokens, vnodes.PartitionToken([]byte{byte(i), byte(k)}))
		}
		slices.Sort(n.Tokens)
		nodes = append(nodes, n)
	}
	return vnodes.NewRing(1, nodes, statuses...)
}

func catalogOf(replications ...vnodes.Replication) *schema.Catalog {
	c := &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{}}
	for i, rep := range replications {
		c.Keyspaces[fmt.Sprint("k", i)] = &schema.Keyspace{Replication: rep}
	}
	return c
}

func factors(east, west int) vnodes.Replication {
	return vnodes.Replication{Datacenters: map[string]int{"east": east, "west": west}}
}

func TestExposuresOfTwoDatacenters(t *testing.T) {
	ring := ringOf(strings.Fields("east/a east/b east/c west/a west/a west/a tie/a"))
	voters := []vnodes.HostID{{1}, {2}, {3}, {4}, {7}}
	var got []string
	for _, e := range Exposures(ring, catalogOf(factors(3, 3), factors(3, 2), factors(3, 0), factors(3, 3)), voters) {
		for _, o := range e.Outages {
			got = append(got, fmt.Sprint(e.Keyspaces, append(o.Datacenters, o.Racks...), " ", o.Summary))
		}
	}
	const quorums, lossless = "QUORUM, SERIAL, EACH_QUORUM, ALL; SQL, DynamoDB and S3 writes", ". A failover loses no QUORUM or SERIAL write."
	want := []string{
		"[k0 k3] [east] Stops " + quorums + "; schema changes" + lossless,
		"[k0 k3] [tie] Stops nothing.",
		"[k0 k3] [west] Stops " + quorums + lossless,
		"[k0 k3] [east/a east/b east/c] Stops ALL.",
		"[k1] [east] Stops THREE, " + quorums + "; schema changes. A failover may lose QUORUM and SERIAL writes.",
		"[k1] [tie] Stops nothing.",
		"[k1] [west] Stops EACH_QUORUM, ALL.",
		"[k1] [east/a east/b east/c] Stops ALL.",
		"[k2] [east] Stops ONE, TWO, THREE, " + quorums + "; schema changes. A failover cannot help: some rows have no replica elsewhere.",
		"[k2] [tie west] Stops nothing.",
		"[k2] [east/a east/b east/c] Stops THREE, ALL.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestExposuresGroupEqualKeyspaces(t *testing.T) {
	catalog := catalogOf(slices.Repeat([]vnodes.Replication{factors(3, 3), factors(1, 1)}, 500)...)
	all := Exposures(ringOf(strings.Fields("east/a east/a east/a west/a west/a west/a")), catalog, []vnodes.HostID{{1}})
	if len(all) != 2 || len(all[0].Keyspaces) != 500 {
		t.Errorf("%d groups", len(all))
	}
	if all := Exposures(ringOf([]string{"east/a", "east/a"}), catalog, nil); all != nil {
		t.Errorf("of one rack: %v", all)
	}
}

// answered reports whether a request succeeds when exactly some of the replicas answer it.
func answered(level consistency.Level, dc string, set *vnodes.Replicas, rep vnodes.Replication, up func(*vnodes.Node) bool) bool {
	tracker := new(consistency.Tracker)
	start := tracker.StartWrite
	if level.IsSerial() {
		start = tracker.StartSerial
	}
	if err := start(level, set, rep, dc); err != nil {
		panic(err)
	}
	for _, n := range set.All() {
		if up(n) {
			tracker.Ack(n.ID)
		}
	}
	return tracker.Met()
}

// The forecast is compared with requests to every range, from every datacenter that is left.
func TestExposuresAgainstRequests(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		places := rapid.SliceOfN(rapid.SampledFrom(strings.Fields("east/a east/b east/c west/a west/b")), 2, 10).Draw(t, "places")
		var statuses []vnodes.Datacenter
		if status := vnodes.Status(rapid.IntRange(0, 3).Draw(t, "status")); status != vnodes.Active {
			statuses = append(statuses, vnodes.Datacenter{Name: "west", Status: status})
		}
		ring, rep := ringOf(places, statuses...), factors(rapid.IntRange(1, 3).Draw(t, "east"), rapid.IntRange(0, 3).Draw(t, "west"))
		if rapid.Bool().Draw(t, "simple") {
			rep = vnodes.Replication{Factor: rep.Datacenters["east"]}
		}
		for _, e := range Exposures(ring, catalogOf(rep), nil) {
			for _, o := range e.Outages {
				for _, name := range append(o.Datacenters, o.Racks...) {
					checkOutage(t, ring, rep, name, &o)
				}
			}
		}
	})
}

func checkOutage(t *rapid.T, ring *vnodes.Ring, rep vnodes.Replication, name string, o *Outage) {
	up := func(n *vnodes.Node) bool { return n.DC != name && n.DC+"/"+n.Rack != name }
	stopped := map[string]bool{}
	for _, r := range ring.Place(rep).Ranges() {
		for _, from := range ring.Nodes() {
			for level := consistency.One; level <= consistency.LocalOne && up(from); level++ {
				if !answered(level, from.DC, r.Replicas, rep, func(*vnodes.Node) bool { return true }) ||
					answered(level, from.DC, r.Replicas, rep, up) {
					continue
				}
				if level.Local() {
					stopped[level.String()+" in "+from.DC] = true
				} else {
					stopped[level.String()] = true
				}
			}
		}
		if o.Failover == FailoverLossless && answered(consistency.Quorum, "", r.Replicas, rep, func(n *vnodes.Node) bool { return !up(n) }) {
			t.Fatalf("%s alone acknowledges a write, but its failover is called lossless", name)
		}
	}
	if len(stopped) != len(o.Levels) || slices.ContainsFunc(o.Levels, func(l string) bool { return !stopped[l] }) ||
		o.Writes != (stopped["QUORUM"] || stopped["SERIAL"]) {
		t.Fatalf("the loss of %s stops %v; the forecast is %+v", name, stopped, o)
	}
}
