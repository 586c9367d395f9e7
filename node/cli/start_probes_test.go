package cli

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

func TestARecoveringNodeIsLiveButNotReady(t *testing.T) {
	p := &probeServer{settings: config.Default(), logger: slog.New(slog.DiscardHandler)}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.settings.HTTPPort = free.Addr().(*net.TCPAddr).Port
	defer p.start(t.Context())()
	for l, restarts := free, 0; ; restarts++ {
		if err := l.Close(); err != nil {
			t.Fatal(err)
		} else if restarts == 2 {
			return
		}
		p.open(t.Context())
		if err := probe(t.Context(), p.settings, "", "/livez"); err != nil {
			t.Error(err)
		}
		if err := probe(t.Context(), p.settings, "", "/readyz"); err == nil || !strings.Contains(err.Error(), "recovering") {
			t.Errorf("the readiness probe: %v", err)
		}
		if l, err = p.listenForNode(free.Addr().String()); err != nil {
			t.Fatalf("the node does not get its port: %v", err)
		}
	}
}
