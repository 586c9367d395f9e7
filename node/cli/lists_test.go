package cli

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

func TestJobsListsOnlyWhatIsGoingOn(t *testing.T) {
	early, late := time.Unix(100, 0), time.Unix(200, 0)
	jobs := []background.Status{
		{Name: "sleeper", State: background.Idle},
		{Name: "recovered", State: background.Idle, LastRun: late, LastErrorAt: early, LastError: "old advice"},
		{Name: "busy", State: background.Running, LastRun: late, LastErrorAt: early, LastError: "older advice"},
		{Name: "retrying", State: background.Running, LastRun: early, LastErrorAt: late, LastError: "first advice"},
		{Name: "broken", State: background.Failing, LastRun: early, LastErrorAt: late, LastError: "second advice"},
	}
	short := capture(t, func() { printJobs(slices.Clone(jobs), false) })
	long := capture(t, func() { printJobs(slices.Clone(jobs), true) })
	for text, listed := range map[string]bool{
		"sleeper": false, "recovered": false, "old advice": false, "older advice": false,
		"busy": true, "first advice": true, "second advice": true,
	} {
		if strings.Contains(short, text) != listed || !strings.Contains(long, text) {
			t.Errorf("%s: got\n%s\nand with --all\n%s", text, short, long)
		}
	}
}

func TestListsHideInternalTablesUnlessAsked(t *testing.T) {
	db := nodetest.Start(t, nodetest.Nodes(2))
	db.Exec(`CREATE KEYSPACE k; CREATE TABLE k.t (k int PRIMARY KEY, v int) WITH cdc = true`)
	host := " --host " + strings.TrimPrefix(db.URL(), "http://")
	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	db.Exec("INSERT INTO k.t (k, v) VALUES (1, 1)")
	writing.Go(func() {
		for ctx.Err() == nil {
			db.Exec("INSERT INTO k.t (k, v) VALUES (1, 1)")
		}
	})
	for _, command := range []string{"tombstones", "repair status", "hot --duration 300ms"} {
		for flag, internal := range map[string]bool{"": false, " --all": true} {
			got, status := runCaptured(t, command+flag+host)
			if status != 0 || !strings.Contains(got, "k.t ") || strings.Contains(got, "k.t$log") != internal {
				t.Errorf("%s%s: got status %d and\n%s", command, flag, status, got)
			}
		}
	}
	if got, _ := runCaptured(t, "status"+host); strings.Count(got, " nodetest ") < 2 {
		t.Errorf("the nodes' releases are missing:\n%s", got)
	}
}

func TestStatusOfThePreviousReleaseGetsTheReleases(t *testing.T) {
	serve := func(answer any) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) }))
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	upgraded := serve(api.Info{HostID: "b", Release: "0.10.0"})
	old := serve(api.Status{Self: "a", ClusterVersion: 19, Nodes: []api.RingNode{{HostID: "a"}, {HostID: "b", HTTPAddress: upgraded}}})
	if got, _ := runCaptured(t, "status --host "+old); !strings.Contains(got, "0.9.0 on 1 node, 0.10.0 on 1 node") {
		t.Error(got)
	}
}
