package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

// TestThreePartsNameATableUnlessTheyResolve requires that a host keeps its meaning.
func TestThreePartsNameATableUnlessTheyResolve(t *testing.T) {
	system := lookupHost
	t.Cleanup(func() { lookupHost = system })
	lookupHost = func(_ context.Context, name string) ([]string, error) {
		if name != "db1.example.com" {
			return nil, errors.New("no such host")
		}
		return []string{"127.0.0.1"}, nil
	}
	for line, want := range map[string]bool{
		"db1.example.com": false, "127.0.0.2": false, "node-1.example.com": false, "db1.example.com:8181": false,
		"shop.public.orders": true, "shop.orders": true, "--host h db1.example.com": true,
	} {
		c, err := parse(t, strings.Fields("nodedb status "+line)...)
		if err != nil || namesTable(c) != want {
			t.Errorf("status %s: want a table: %t; got the error %v", line, want, err)
		}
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
