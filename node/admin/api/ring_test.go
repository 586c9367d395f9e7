package api

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// hostile is a name that would be markup, or no XML at all.
const hostile = "</text><script>alert(1)</script>&\x01\""

func samplePlan(nodes int) *RingPlan {
	p := &RingPlan{Cluster: hostile, Before: 1.04, After: 1.05, Bytes: 3 << 30, Moving: []string{"10.0.0.1"}}
	for i := range nodes {
		m := PlanMember{Address: fmt.Sprintf("10.0.%d.%d", i/200, i%200+1), DC: fmt.Sprint("dc", i%5/3), Rack: fmt.Sprint("rack", i%3), State: "up", Tokens: 16, Before: 1 / float64(nodes), After: 1 / float64(nodes+1)}
		p.Nodes = append(p.Nodes, m)
	}
	p.Nodes[0].Rack, p.Nodes[nodes-1].Before, p.Nodes[nodes-1].State = hostile, 0, "joining"
	for i := range min(nodes-1, 12) {
		p.Flows = append(p.Flows, Flow{From: p.Nodes[i].Address, To: p.Nodes[nodes-1].Address, Bytes: uint64(i+1) << 28})
	}
	return p
}

// TestDrawRing: whatever nodes and racks are called, the picture is XML without anything but shapes and texts, and names each node.
func TestDrawRing(t *testing.T) {
	for _, nodes := range []int{1, 2, 7, 1000} {
		var b bytes.Buffer
		p := samplePlan(nodes)
		if err := DrawRing(&b, p); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		for _, m := range p.Nodes {
			if !strings.Contains(text, "<title>"+m.Address+",") {
				t.Errorf("%d nodes: no %s", nodes, m.Address)
			}
		}
		for d := xml.NewDecoder(&b); ; {
			token, err := d.Token()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatalf("%d nodes: %v", nodes, err)
			}
			if e, ok := token.(xml.StartElement); ok && !strings.Contains(" svg title rect text g path circle ", " "+e.Name.Local+" ") {
				t.Errorf("%d nodes: an element %s", nodes, e.Name.Local)
			}
		}
	}
}

func TestPrintRing(t *testing.T) {
	var b bytes.Buffer
	PrintRing(&b, samplePlan(7), Summary)
	for _, want := range []string{"7 nodes in", "10.0.0.7", "joining", "14.3%", "12.5%", "10.0.0.6 → 10.0.0.7  1.5 GiB"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}
