package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func startChanged(t *testing.T, change func(*config.Config)) (*instance, error) {
	t.Helper()
	c := config.Default()
	c.Data = t.TempDir()
	change(c)
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	n, err := startInstance(t.Context(), Options{Config: c, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err == nil {
		t.Cleanup(func() {
			if err := n.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	return n, err
}

func useFreePorts(c *config.Config) {
	c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 0, 0
}

func TestTwoNodesOnFreePortsOfOneAddress(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var join []string
	var last *instance
	for range 2 {
		n, err := startChanged(t, func(c *config.Config) {
			useFreePorts(c)
			c.Listen, c.Join = "localhost", join
		})
		if err != nil {
			t.Fatal(err)
		}
		at := n.Endpoints()
		for _, endpoint := range []string{at.Peer, at.Gossip, at.CQL, at.HTTP} {
			conn, err := net.Dial("tcp", endpoint)
			if err != nil {
				t.Fatal(err)
			}
			_ = conn.Close()
		}
		join, last = []string{at.Peer}, n
	}
	if _, ok := last.log.Addresses.MemberNamed(last.Endpoints().Peer); !ok || len(last.Status().Nodes) != 2 {
		t.Errorf("members: %+v", last.Status().Nodes)
	}
}

func TestASecondNodeOnOneAddressDoesNotBootstrapSilently(t *testing.T) {
	ip := fmt.Sprintf("127.78.%d.1", 1+os.Getpid()%250)
	if _, err := startChanged(t, func(c *config.Config) { c.Listen = ip }); errors.Is(err, syscall.EADDRNOTAVAIL) {
		t.Skip("requires a loopback address of its own, for the default port")
	} else if err != nil {
		t.Fatal(err)
	}
	_, err := startChanged(t, func(c *config.Config) {
		useFreePorts(c)
		c.Listen, c.StoragePort, c.Join = ip, 7100, []string{ip}
	})
	if err == nil || !strings.Contains(err.Error(), "--join "+ip+":7000") {
		t.Errorf("got %v", err)
	}
}
