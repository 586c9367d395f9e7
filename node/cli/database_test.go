package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// serveSchema starts a node that has the databases shop and db1, and returns the flag with its port.
func serveSchema(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"keyspaces": [{"name": "app", "tables": [{"name": "a.b"}]},
			{"name": "db1", "database": "db1", "schema": "public"},
			{"name": "shop", "database": "shop", "schema": "public", "tables": [{"name": "orders"}]},
			{"name": "shop__s2", "database": "shop", "schema": "s2", "tables": [{"name": "orders"}]}]}`)
	}))
	t.Cleanup(server.Close)
	return fmt.Sprint("--http-port=", server.Listener.Addr().(*net.TCPAddr).Port)
}

// TestThreePartsNameATableOrAHost requires that a host keeps its meaning, and that DNS cannot turn a table into a host.
func TestThreePartsNameATableOrAHost(t *testing.T) {
	system, port := lookupHost, serveSchema(t)
	t.Cleanup(func() { lookupHost = system })
	for _, wildcard := range []bool{false, true} {
		lookupHost = func(_ context.Context, name string) ([]string, error) {
			if !wildcard && !strings.HasSuffix(name, ".example.com") {
				return nil, errors.New("no such host")
			}
			return []string{"127.0.0.1"}, nil
		}
		for line, want := range map[string]bool{
			"db2.example.com": false, "127.0.0.2": false, "node-1.example.com": false, "db1.example.com:8181": false,
			"shop.public.orders": true, "shop.mistyped.orders": true, "--host h db1.example.com": true,
			"db1.example.com": wildcard, "shop.orders": !wildcard,
		} {
			c, err := parse(t, strings.Fields("nodedb status "+port+" "+line)...)
			if err != nil || namesTable(c) != want {
				t.Errorf("status %s, wildcard %t: want a table: %t; got the error %v", line, wildcard, want, err)
			}
		}
	}
	c, err := parse(t, "nodedb", "restore", port, "b", "old.s.t")
	inBackup := func(*cli.Context) []schema.Place { return []schema.Place{{Database: "old", Schema: "s"}} }
	if err != nil || isHostName(c, "old.s.t", inBackup) {
		t.Errorf("a table of the backup is a host, or the error %v", err)
	}
}

func TestWelcomeNamesTheConsoleAndTheShell(t *testing.T) {
	c := config.Default()
	c.Listen, c.NativeTransportPort = "127.0.0.2", 9043
	for _, want := range []string{"http://127.0.0.2:8181/", "nodedb shell 127.0.0.2 --port 9043\n"} {
		if got := welcome(c); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
	c.ClientEncryption, c.TLSCA, c.Authenticator = "required", "ca.pem", "PasswordAuthenticator"
	for _, want := range []string{"https://127.0.0.2:8181/", `--tls-ca "ca.pem" -u ROLE`} {
		if got := welcome(c); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
