package nodetest_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestOnlyAProbedNodeWaitsForBalancers(t *testing.T) {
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
