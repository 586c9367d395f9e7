package api

import (
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/nodedb/nodedb/antientropy/purge"
)

const someHostID = "6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47"

func TestStatusSeparatesLogFromData(t *testing.T) {
	s := &Status{Cluster: "test", Epoch: 7, Nodes: []RingNode{
		{State: "down", Address: "10.0.0.10", DC: "east", Unreported: true, Emptied: true, Release: "0.9.0"},
		{State: "up", Address: "10.0.0.1", DC: "east", Release: "0.10.0 (abc)", DataBytes: 13 << 20, LogBytes: 48 << 20},
		{State: "up", Address: "10.0.1.1", DC: "west", LoadBytes: 61 << 20, DataBytes: 61 << 20},
		{State: "down", Address: "10.0.0.2", DC: "east", Unreported: true, PendingHints: 12, LostHints: 3},
	}}
	for i := range s.Nodes {
		s.Nodes[i].Rack, s.Nodes[i].Tokens, s.Nodes[i].HostID = "rack1", 16, someHostID
	}
	const want = `Cluster test, metadata epoch 7

Datacenter east
STATE  ADDRESS    RACK   TOKENS    DATA  COMMIT LOG  HINTS  RELEASE  HOST ID
up     10.0.0.1   rack1      16  13 MiB      48 MiB      0  0.10.0   6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47
down   10.0.0.2   rack1      16       ?           ?     12  ?        6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47
down   10.0.0.10  rack1      16       ?           ?      0  0.9.0    6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47

Datacenter west
STATE  ADDRESS    RACK   TOKENS    DATA  COMMIT LOG  HINTS  RELEASE  HOST ID
up     10.0.1.1   rack1      16  61 MiB         0 B      0  ?        6ab09bec-e68e-48d9-a5f8-97e6fb4c9b47

10.0.0.2: 3 hints were dropped. Automatic repair delivers those writes instead.
LOST DISK: a node with an empty data directory runs at the address of 10.0.0.10. nodedb doctor says
how to replace it.
No response from 10.0.0.2, 10.0.0.10: sizes are unknown (?), and hint counts may be too low.
Releases differ: 0.10.0 on 1 node, 0.9.0 on 1 node.
`
	var out strings.Builder
	if PrintStatus(&out, s); out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestStatusShortensHostIDsOnANarrowTerminal(t *testing.T) {
	var out strings.Builder
	nodes := []RingNode{{State: "up", Address: "10.0.0.1", HostID: someHostID}}
	PrintStatusWithin(&out, &Status{Nodes: nodes}, 80, Summary)
	if !strings.Contains(out.String(), " 6ab09bec\n") || !strings.Contains(out.String(), "--json has them in full") {
		t.Error(out.String())
	}
}

func TestTableStatusMarksPartialSums(t *testing.T) {
	now := time.Now()
	counted := purge.NodeSpace{Address: "10.0.0.1", DiskBytes: 1 << 20, FreeBytes: 1 << 30, LiveBytes: 44 << 20, Counted: &now}
	waiting := purge.NodeSpace{Address: "2001:0db8:1111:2222:3333:4444:5555:6666", DiskBytes: 1 << 20, FreeBytes: 1 << 30}
	for want, table := range map[string]purge.TableSpace{
		"total 2.0 MiB 2.0 GiB 88 MiB 0 B 0 2 of 2 nodes":           {Nodes: []purge.NodeSpace{counted, counted}},
		"total 2.0 MiB 2.0 GiB ≥ 44 MiB ≥ 0 B ≥ 0 1 of 2 nodes":     {Nodes: []purge.NodeSpace{counted, waiting}},
		"total ≥ 1.0 MiB ≥ 1.0 GiB ≥ 44 MiB ≥ 0 B ≥ 0 1 of 2 nodes": {Nodes: []purge.NodeSpace{counted}, Unreported: []string{"10.0.0.2"}},
		"total 1.0 MiB 1.0 GiB ? ? ? 0 of 1 nodes":                  {Nodes: []purge.NodeSpace{waiting}},
	} {
		var out strings.Builder
		table.WaitsFor = strings.Repeat("a long reason ", 20)
		PrintTableStatus(&out, &Space{Now: now, Tables: []purge.TableSpace{table}}, Summary)
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) || text.LongestLineLen(out.String()) > 100 {
			t.Errorf("want %s within 100 columns, got\n%s", want, out.String())
		}
	}
}

func TestStatusFitsItsWidth(t *testing.T) {
	for _, address := range []string{"10.0.0.1", "192.168.100.200", "2001:db8::1", "2001:0db8:1111:2222:3333:4444:5555:6666"} {
		for length := range 130 {
			for _, letter := range []string{"x", "東"} {
				name, endpoint := strings.Repeat(letter, length), "["+address+"]:10000"
				n := RingNode{
					State: "removing", Address: address, DC: name, Rack: name, HostID: someHostID, Tokens: 256, Open: true,
					DataBytes: 1023 << 30, LogBytes: 1023 << 20, PendingHints: 1e9, LostHints: 1e9, Ranges: 1e5, Copied: 1e4,
					PeerAddress: endpoint, CQLAddress: endpoint, HTTPAddress: endpoint,
				}
				var out strings.Builder
				PrintStatus(&out, &Status{Cluster: name, Nodes: []RingNode{n, n, n}, Losses: []LostKeyspace{{Name: "ks", Gone: 1}}})
				rows := 0
				for line := range strings.Lines(out.String()) {
					if text.StringWidth(strings.TrimSuffix(line, "\n")) > maxStatusWidth {
						t.Fatalf("too wide: %s", line)
					}
					if strings.Contains(line, "removing") && strings.Contains(line, "6ab09bec") {
						rows++
					}
				}
				if rows != 3 || strings.Count(out.String(), letter) < 5*length {
					t.Fatalf("a row is broken, or a name is cut:\n%s", out.String())
				}
			}
		}
	}
}
