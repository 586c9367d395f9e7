package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes"
)

func TestCommandsTrustTheLocalNodesCA(t *testing.T) {
	data := t.TempDir()
	keys, file := filepath.Join(data, "tls"), filepath.Join(data, "nodedb.yaml")
	if err := errors.Join(certs.Found(keys), certs.IssueNode(keys, "127.0.0.1")); err != nil {
		t.Fatal(err)
	}
	cert, err := tls.LoadX509KeyPair(keys+"/127.0.0.1.pem", keys+"/127.0.0.1.key")
	if err != nil {
		t.Fatal(err)
	}
	answer := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
	local, other := httptest.NewUnstartedServer(answer), httptest.NewServer(answer)
	local.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	local.StartTLS()
	defer local.Close()
	defer other.Close()
	defer useLogin(credentials.Me{})
	t.Setenv("HOME", data)
	t.Setenv("NODEDB_CONFIG", file)

	run := func(args ...string) error {
		direct := &cli.Command{Name: "direct", Action: func(c *cli.Context) error {
			return callNode(c, http.MethodGet, c.Args().First(), "/", new(any))
		}}
		trailing := ThisProcess().nodeCommand(&cli.Command{Name: "trailing"}, func(c *cli.Context, n remote.Node) error {
			n, _, err := trailingHost(c, n, c.Args().Slice(), regexp.MustCompile(`^\w+$`))
			return errors.Join(err, n.Call(c.Context, http.MethodGet, "/", nil, nil))
		})
		app := &cli.App{Commands: []*cli.Command{WithLogin(direct), WithLogin(trailing)}, ExitErrHandler: func(*cli.Context, error) {}}
		return app.Run(append([]string{"nodedb"}, args...))
	}
	for _, security := range []string{
		"secure: true",
		fmt.Sprintf("client_encryption: required\ntls_ca: %s/ca.pem\ntls_cert: unread.pem\ntls_key: unread.key", keys),
	} {
		port := vnodes.ParseAddress(local.Listener.Addr().String()).Port()
		if err := os.WriteFile(file, fmt.Appendf(nil, "data: %s\nhttp_port: %d\n%s\n", data, port, security), 0o600); err != nil {
			t.Fatal(err)
		}
		named := other.Listener.Addr().String() // a node that is named is not assumed to use TLS
		for _, args := range [][]string{{"direct"}, {"trailing"}, {"direct", named}, {"trailing", named}} {
			if err := run(args...); err != nil {
				t.Errorf("%v with %q: %v", args, security, err)
			}
		}
	}
}
