package integration

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func connectTo(t *testing.T, address string) *wire.Client {
	c, err := wire.Dial(t.Context(), address, wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A drain waits for a result that is being read, and the response to nodetool's request waits for the drain.
func TestDrainWaitsForTheReaderOfAResult(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	db := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("drain_timeout", "1m"))
	const statement = "SELECT g FROM generate_series(1, 200) g"
	first, second := connectTo(t, db.Hosts()[0]), connectTo(t, db.Hosts()[1])
	p := &wire.Params{Consistency: 1, PageSize: 1}
	res, err := first.Query(t.Context(), statement, p)
	if err != nil {
		t.Fatal(err)
	}
	drained, answered := make(chan error, 1), make(chan error, 1)
	go func() { drained <- db.Nodes[0].Drain(t.Context()) }()
	<-first.Done()
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, db.URL()+"/v1/drain", nil)
	r.Header.Set("User-Agent", ringstatus.ToolAgent)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	go func() {
		_, err := io.ReadAll(answer.Body)
		answered <- err
	}()
	for p.PageState = res.PageState; p.PageState != nil; p.PageState = res.PageState {
		if len(answered) > 0 {
			t.Fatal("the response has ended while the node serves")
		}
		if res, err = second.Query(t.Context(), statement, p); err != nil {
			t.Fatal(err)
		}
	}
	if drain, response := <-drained, <-answered; drain != nil || response != nil {
		t.Error(drain, response)
	}
}

func TestADrainThatTimesOutAnswersAndSucceeds(t *testing.T) {
	t.Parallel()
	db := nodetest.Start(t, nodetest.Setting("drain_timeout", "10ms"))
	const statement, want = "SELECT pg_sleep(25)", "the node is shutting down"
	c := connectTo(t, db.Hosts()[0])
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() {
		if _, err := c.Query(t.Context(), statement, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("CQL: %v", err)
		}
	})
	clients.Go(func() {
		answer, err := http.Post(db.URL()+"/v1/query", "application/json", strings.NewReader(`{"cql":"`+statement+`"}`))
		if err != nil {
			t.Error(err)
			return
		}
		defer func() { _ = answer.Body.Close() }()
		if body, err := io.ReadAll(answer.Body); !strings.Contains(string(body), want) {
			t.Errorf("HTTP: %s, %v", body, err)
		}
	})
	for running := 0; running < 2 && !t.Failed(); {
		res, err := c.Query(t.Context(), "SELECT * FROM system_views.sql_queries", nil)
		if err != nil {
			t.Fatal(err)
		}
		for running = 0; res.Next(); {
			running++
		}
	}
	if err := db.Nodes[0].Drain(t.Context()); err != nil {
		t.Error(err)
	}
}
