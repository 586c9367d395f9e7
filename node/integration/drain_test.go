package integration

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestOnlyAProbedNodeWaitsForBalancers(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	db := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("drain_wait", "1h"))
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	status := func(path string) int {
		answer, err := client.Get(db.URL() + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
		return answer.StatusCode
	}
	if got := status("/readyz"); got != http.StatusOK {
		t.Fatalf("/readyz before the drain: %d", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	drained := make(chan error, 1)
	go func() { drained <- db.Nodes[0].Drain(ctx) }()
	for got := 0; got != http.StatusServiceUnavailable; {
		got = status("/readyz")
	}
	if got := status("/v1/schema"); got != http.StatusOK {
		t.Errorf("a request during drain_wait: %d", got)
	}
	cancel()
	for _, err := range []error{<-drained, db.Nodes[1].Drain(t.Context())} {
		if err != nil {
			t.Error(err)
		}
	}
}

// A running request keeps a leaving node a member. A cancellation makes it serve again, and a former member does not.
func TestClientsLeaveBeforeTheirNode(t *testing.T) {
	t.Parallel()
	db := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("drain_wait", "0s"), nodetest.Setting("drain_timeout", "1h"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const statement = `{"cql": "SELECT key FROM system.local"}`
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, ExpectContinueTimeout: time.Hour}}
	status := func(method, path string, body io.Reader) int {
		r, _ := http.NewRequestWithContext(ctx, method, db.URL()+path, body)
		r.Header = http.Header{"Expect": {"100-continue"}, "Content-Type": {"application/json"}}
		r.TransferEncoding = []string{"chunked"}
		answer, err := client.Do(r)
		if err != nil {
			return 0
		}
		_ = answer.Body.Close()
		return answer.StatusCode
	}
	n := db.Nodes[0]
	var id vnodes.HostID
	for _, m := range n.MetadataState().Members {
		if m.ID.String() == n.Status().Self {
			id = m.ID
		}
	}
	type state struct {
		member, cql        bool
		ready, query, ring int
	}
	decommission := func(back bool, want state) {
		err := n.Decommission(ctx, id, back)
		var got state
		for ; err == nil && got != want; err = clock.Sleep(ctx, 10*time.Millisecond) {
			_, member := db.Nodes[1].MetadataState().Member(id)
			c, refused := wire.Dial(ctx, db.Hosts()[0], wire.ClientOptions{})
			if refused == nil {
				_ = c.Close()
			}
			got = state{member, refused == nil, status("GET", "/readyz", nil),
				status("POST", "/v1/query", strings.NewReader(statement)), status("GET", "/v1/ring", nil)}
		}
		if err != nil {
			t.Fatalf("got %+v, want %+v: %v", got, want, err)
		}
	}
	body, sender := io.Pipe()
	running := make(chan int, 1)
	go func() { running <- status("POST", "/v1/query", body) }()
	_, _ = io.WriteString(sender, statement) // It returns once the handler reads.
	decommission(false, state{true, false, 503, 503, 200})
	decommission(true, state{true, true, 200, 200, 200})
	_ = sender.Close()
	if got := <-running; got != http.StatusOK {
		t.Errorf("the running request: %d", got)
	}
	decommission(false, state{false, false, 503, 503, 200})
}
