package cli

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func TestARecoveringNodeIsLiveButNotReady(t *testing.T) {
	p := &probeServer{settings: config.Default(), logger: slog.New(slog.DiscardHandler)}
	p.settings.HTTPPort = loopback.Ports()
	free, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p.settings.HTTPPort))
	if err != nil {
		t.Fatal(err)
	}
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
