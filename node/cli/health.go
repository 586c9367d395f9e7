package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

// healthTimeout is less than what the packaged probes allow.
const healthTimeout = 4 * time.Second

// HealthCommand is `nodedb health`.
func HealthCommand() *cli.Command {
	return &cli.Command{
		Name:  "health",
		Usage: "check that the local node is ready, for container probes",
		Description: `The exit status is 0 if the node is ready. The command reads the node's address from the node's
own settings: the file in NODEDB_CONFIG or /etc/nodedb/nodedb.yaml, and NODEDB_ variables. It
needs no login and no certificate.

Examples:
  nodedb health
  nodedb health --live`,
		Flags: []cli.Flag{jsonFlag(), hostFlag(anyNode), &cli.BoolFlag{Name: "live",
			Usage: "check only that the process responds (/livez instead of /readyz)"}},
		Action: func(c *cli.Context) error {
			path := "/readyz"
			if c.Bool("live") {
				path = "/livez"
			}
			if err := probe(c.Context, localSettings(), c.String("host"), path); err != nil {
				return err
			}
			return printResult(c, map[string]string{"status": "ok"}, func() { stdout.Println("ok") })
		},
	}
}

// probe requests a path of a host, or of the local node for "". A node answers its probes without TLS.
func probe(ctx context.Context, settings *config.Config, host, path string) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	address := config.WithPort(cmp.Or(host, settings.LocalHost()), settings.HTTPPort)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	status, body, err := fetch(ctx, client, "http://"+address+path)
	switch {
	case err != nil:
		return fmt.Errorf("no node answers at %s: %w", address, err)
	case status != http.StatusOK:
		return fmt.Errorf("the node at %s is not ready: %s", address, strings.TrimSpace(string(body)))
	}
	return nil
}

func fetch(ctx context.Context, client *http.Client, url string) (status int, body []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	if os.Getenv("KUBERNETES_SERVICE_HOST") == "" { // Kubernetes routes by this probe, and Docker does not
		request.Header.Set("User-Agent", ringstatus.ToolAgent)
	}
	answer, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	body, err = io.ReadAll(io.LimitReader(answer.Body, maxProblem))
	return answer.StatusCode, body, err
}

// readKeyPair is tls.LoadX509KeyPair for all encodings in which a node accepts the files.
func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := textfile.Read(certFile)
	key, keyErr := textfile.Read(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
