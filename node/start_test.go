package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

// A start that finds a port in use names the setting, and releases all that it had opened.
func TestStartWithAPortInUse(t *testing.T) {
	c := config.Default()
	c.Data = t.TempDir()
	placeAt(c, fmt.Sprintf("127.234.%d.1", 1+os.Getpid()%250))
	o := Options{
		Config: c, Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
		Fatal: func(err error) { t.Errorf("the node stopped: %v", err) },
	}
	for _, port := range []struct {
		setting string
		number  int
	}{
		{"native_transport_port", c.NativeTransportPort},
		{"http_port", c.HTTPPort},
		{"storage_port", c.StoragePort},
		{"gossip_port", c.GossipPort},
	} {
		other, err := net.Listen("tcp", net.JoinHostPort(c.Listen, strconv.Itoa(port.number)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = startInstance(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), "set "+port.setting) {
			t.Fatalf("start with %s in use: %v", port.setting, err)
		}
		if err := other.Close(); err != nil {
			t.Fatal(err)
		}
	}
	n, err := startInstance(t.Context(), o)
	if err != nil {
		t.Fatalf("start after the failed ones: %v", err)
	}
	if err := n.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}
