package node_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// postAs sends an empty POST to a node's HTTP port, and decodes the response.
func postAs(t *testing.T, address, path, authorization string, into any) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at(address, httpPort)+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", authorization)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

func TestAccessKeyOutlivesARestart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.67.1.1"
	fs, made := disk.Crashable(), make(chan string, 1)
	var password string
	var keys [2]httpapi.AccessKey
	for i := range keys {
		c := config.Default()
		c.Listen, c.Data, c.Authenticator = loopback.Or(address), "data", "PasswordAuthenticator"
		c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = cqlPort, httpPort, sqlPort, 0
		n, err := node.Start(t.Context(), node.Options{
			Config: c, FS: fs, Logger: slog.New(slog.DiscardHandler), Administrator: func(_, password string) { made <- password },
			Fatal: func(err error) { t.Errorf("the node stopped: %v", err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			password = <-made
		}
		postAs(t, address, "/v1/access-key", basic("admin", password), &keys[i])
		var token httpapi.Token
		postAs(t, address, "/v1/token", basic("admin", password), &token)
		if status := postAs(t, address, "/v1/access-key", "Bearer "+token.Token, new(any)); status != http.StatusForbidden {
			t.Errorf("a token got status %d", status)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	if keys[0] != keys[1] || keys[0].Scope != "node" || !strings.HasPrefix(keys[0].ID, "admin.") {
		t.Errorf("before the restart %v, after it %v", keys[0], keys[1])
	}
}
