package security

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
)

// TestOpenNodesAreToldOf: who can be reached from elsewhere and asks for no password is named by status; who can't, or does, isn't.
func TestOpenNodesAreToldOf(t *testing.T) {
	var s api.Status
	for _, c := range []struct {
		listen, authenticator string
		open                  bool
	}{
		{"127.0.0.1", "AllowAllAuthenticator", false}, {"127.3.2.1", "AllowAllAuthenticator", false}, {"::1", "AllowAllAuthenticator", false},
		{"10.0.0.1", "AllowAllAuthenticator", true}, {"fd00::1", "AllowAllAuthenticator", true}, {"10.0.0.2", "PasswordAuthenticator", false},
	} {
		if got := IsOpen(&config.Config{Listen: c.listen, Authenticator: c.authenticator}); got != c.open {
			t.Errorf("%s with %s: open %t", c.listen, c.authenticator, got)
		}
		s.Nodes = append(s.Nodes, api.RingNode{Address: c.listen, Open: c.open})
	}
	var out strings.Builder
	api.PrintStatus(&out, &s)
	if !strings.Contains(out.String(), "Authentication is off on 10.0.0.1, fd00::1: anyone") {
		t.Error(out.String())
	}
	out.Reset()
	api.PrintStatus(&out, &api.Status{Nodes: []api.RingNode{{Address: "127.0.0.1"}}})
	if strings.Contains(out.String(), "Authentication") {
		t.Error(out.String())
	}
}
