package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func (s story) graphs(query string) (h timeline.History) {
	s.t.Helper()
	status, body := s.get(ip(1), "/v1/history?"+query)
	if err := json.Unmarshal([]byte(body), &h); err != nil || status != http.StatusOK {
		s.t.Fatalf("%s: %d %s", query, status, body)
	}
	return h
}

// post sends a statement over HTTP. Requests are counted by the protocol servers, which story.must bypasses.
func (s story) post(machine int, cql string) {
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}}
	body := strings.NewReader(fmt.Sprintf(`{"cql": %q}`, cql))
	answer, err := client.Post("http://"+ip(machine)+":8181/v1/query", "application/json", body)
	if err == nil {
		err = answer.Body.Close()
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// integral is how many things a series of rates has counted.
func integral(h timeline.History, name string) string {
	sum, from := 0.0, h.From
	for i, rate := range h.Series[name] {
		if rate != nil {
			sum += *rate * float64(h.Times[i]-from)
		}
		from = h.Times[i]
	}
	return fmt.Sprintf("%.0f", sum)
}

func eventsOf(h timeline.History) (list []string) {
	for _, e := range h.Events {
		if e.Kind != timeline.NodeStarted {
			list = append(list, strings.TrimSpace(e.Kind+" "+e.Subject+" "+e.Detail))
		}
	}
	slices.Sort(list)
	return list
}

func TestGraphsShowANodeThatWasDown(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		for p := range 30 {
			s.post(1+p%3, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 1, 1)", p))
		}
		s.post(2, "SELECT * FROM check.nothing")
		time.Sleep(10 * time.Second)
		for _, last := range []string{"2m", "1h", "24h"} {
			all, table := s.graphs("last="+last), s.graphs("table=check.t&last="+last)
			got := []string{integral(all, "requests.write"), integral(all, "errors.invalid"), integral(table, "writes")}
			if !slices.Equal(got, []string{"30", "1", "30"}) || all.Partial[len(all.Partial)-1] {
				t.Errorf("last %s: writes, errors and the table's writes are %v; partial: %v", last, got, all.Partial)
			}
		}

		s.machines[2].crash(disk.Cut{})
		time.Sleep(30 * time.Second)
		if h := s.graphs("last=2m"); h.Nodes[2].Status != timeline.NoAnswer || slices.Contains(h.Partial, false) {
			t.Errorf("while a node is down: %+v, partial: %v", h.Nodes[2], h.Partial)
		}
		s.machines[2].turnOn()
		time.Sleep(20 * time.Second)
		h := s.graphs("last=2m&node=" + ip(3))
		var shape []bool
		for _, memory := range h.Series["memory_bytes"] {
			shape = append(shape, memory != nil)
		}
		if shape = slices.Compact(shape); !slices.Equal(shape, []bool{false, true, false, true}) {
			t.Errorf("the node's samples are %v; want none, some, none while it was down, and some", shape)
		}
		failure := []string{"down " + ip(3), "restart " + ip(3), "up " + ip(3)}
		if got := eventsOf(h); !slices.Equal(got, failure) {
			t.Errorf("the node's events are %q", got)
		}
		want := slices.Insert(failure, 2, "schema check keyspace created", "schema check.t table created")
		if got := eventsOf(s.graphs("last=2m")); !slices.Equal(got, want) {
			t.Errorf("the cluster's events are %q", got)
		}

		for _, query := range []string{"last=25h", "last=-1s", "last=soon", "to=noon", "node=nobody", "table=check", "table=check.nothing"} {
			if status, body := s.get(ip(1), "/v1/history?"+query); status != http.StatusBadRequest {
				t.Errorf("%s: %d %s", query, status, body)
			}
		}
	})
}
