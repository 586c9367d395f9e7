package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/node/config"
)

var names = map[string]string{"all": "10.0.0.3 fd00::1 10.0.0.1 10.0.0.2", "me": "10.0.0.1", "other": "10.0.0.2", "own": "127.0.1.1"}

func lookup(_ context.Context, name string) (ips []netip.Addr, err error) {
	for text := range strings.FieldsSeq(names[name]) {
		ips = append(ips, netip.MustParseAddr(text))
	}
	if len(ips) == 0 {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

// resolve returns the addresses for settings that are written as NAME=VALUE.
func resolve(t *testing.T, settings string, lookup Lookup) (*config.Config, *Addresses) {
	t.Helper()
	flags := map[string]string{"listen": "10.0.0.1"}
	for pair := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(pair, "=")
		flags[name] = value
	}
	c, err := config.Load("", nil, flags)
	if err != nil {
		t.Fatal(err)
	}
	a, err := Resolve(t.Context(), c, lookup, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c, a
}

func TestEndpoints(t *testing.T) {
	for settings, want := range map[string]string{
		"listen=me":                          "{10.0.0.1:7000 10.0.0.1:7001 10.0.0.1:9042 10.0.0.1:8181}",
		"listen=0.0.0.0 join=127.0.0.1:7100": "{127.0.0.1:7000 127.0.0.1:7001 127.0.0.1:9042 127.0.0.1:8181}",
		"listen=:: advertise=[fd00::1]:8000": "{[fd00::1]:8000 [fd00::1]:8001 [fd00::1]:9042 [fd00::1]:8181}",
		"advertise_client=other:1":           "{10.0.0.1:7000 10.0.0.1:7001 10.0.0.2:1 10.0.0.1:8181}",
		"advertise_http=other":               "{10.0.0.1:7000 10.0.0.1:7001 10.0.0.1:9042 10.0.0.2:8181}",
	} {
		if c, a := resolve(t, settings, lookup); fmt.Sprint(a.Endpoints(c)) != want {
			t.Errorf("%s: %v, want %s", settings, a.Endpoints(c), want)
		}
	}
}

func TestSeeds(t *testing.T) {
	for settings, want := range map[string]string{
		"":                           "[10.0.0.1:7000] []",
		"join=all":                   "[10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000] []",
		"join=me":                    "[10.0.0.1:7000] [seed node 2 seed node 3]",
		"join=me listen=me":          "[10.0.0.1:7000] []",
		"join=me bootstrap_expect=1": "[10.0.0.1:7000] []",
		"join=me,other,pending":      "[10.0.0.1:7000 10.0.0.2:7000] [pending]",
		"join=10.0.0.1:7100":         "[10.0.0.1:7000 10.0.0.1:7100] []",
		"join=10.0.0.1,10.0.0.2 advertise=10.0.0.9:1": "[10.0.0.2:7000 10.0.0.9:1] []",
	} {
		c, a := resolve(t, settings, lookup)
		if seeds := a.Seeds(t.Context(), a.Endpoints(c).Peer); fmt.Sprint(seeds.Addresses, seeds.Missing) != want {
			t.Errorf("%s: %+v, want %s", settings, seeds, want)
		}
	}
}

func TestAnAdvertisedNameIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		_, a := resolve(t, "advertise=late", func(ctx context.Context, name string) ([]netip.Addr, error) {
			if time.Since(begun) > time.Minute {
				name = "other"
			}
			return lookup(ctx, name)
		})
		if a.Peer.String() != "10.0.0.2" {
			t.Errorf("advertises %s", a.Peer)
		}
	})
}

// A supervisor gives up after an ErrConfig, so only what can never resolve is one.
func TestALateInterfaceOrNameIsNoMistake(t *testing.T) {
	for listen, mistake := range map[string]bool{
		"bond77": false, "bond77.100": false, "late.example": false, "10.0.0.256": true, "10.0.0.1/24": true, "me,other": true,
	} {
		_, err := Bind(t.Context(), &config.Config{Listen: listen}, lookup)
		if err == nil || errors.Is(err, config.ErrConfig) != mistake {
			t.Errorf("%s: %v", listen, err)
		}
	}
}

func TestLoopbackIsNotAdvertisedToOtherMachines(t *testing.T) {
	for _, c := range []struct {
		settings, members string
		refused           bool
	}{
		{"", "", false},
		{"", "127.0.0.1:7100", false},
		{"", "10.0.0.2:7000", true},
		{"join=own", "", false},
		{"join=own,other", "", true},
		{"join=pending", "", true},
		{"join=127.0.0.1:7100,pending", "", false},
		{"join=other advertise=127.0.0.1", "", false},
	} {
		_, a := resolve(t, c.settings, lookup)
		a.Bind, a.Peer = netip.IPv4Unspecified(), netip.MustParseAddr("127.0.0.1") // as on a machine without a network
		if err := a.CheckNetwork(t.Context(), strings.Fields(c.members)); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
