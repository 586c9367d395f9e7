package clients

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

const docsFolder = "../../../../docs/"

// npmClient is a folder whose package.json pins its packages.
func npmClient(folder string) *client {
	return &client{
		name: "web", folder: folder, tools: []string{"node", "npm"}, pins: []string{"package.json"},
		install: [][]string{{"npm", "install", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"}},
	}
}

// runWeb checks the OpenAPI document of three secure nodes with outside validators, builds the manual's web application
// from it, and uses that application in Chromium while a node is killed.
func runWeb(t *testing.T) {
	if asked, _ := clientAsked("web"); !asked {
		t.Skip("needs packages from a registry: run it with -clients web")
	}
	loopback.Require(t)
	t.Parallel()
	example, suite, optional := npmClient(docsFolder+"examples/library"), npmClient("web"), *clientsFlag == "smoke"
	example.prepare(t, optional)
	suite.prepare(t, optional)
	site := httptest.NewServer(http.FileServer(http.Dir(example.dir(t))))
	defer site.Close()
	c, ca := startSecureCluster(t, site.URL)

	var document json.RawMessage
	page, errPage := os.ReadFile(docsFolder + "developing/web-application.md")
	checks, errChecks := filepath.Abs("node/checks.js")
	if err := errors.Join(errPage, errChecks, c.Nodes[0].GetJSON(t.Context(), "/openapi.json", &document)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(example.dir(t), "openapi.json"), document, 0o600); err != nil {
		t.Fatal(err)
	}
	schema := regexp.MustCompile("(?s)```sql\n(.*?);\n```").FindStringSubmatch(string(page))[1]
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), strings.Split(schema, ";\n")...)
	example.steps(t, [][]string{{"npm", "run", "build"}}, t.Fatalf)

	chromium, noChromium := exec.LookPath("chromium")
	suite.env = []string{
		"NODES=" + c.Nodes[0].URL(" ") + c.Nodes[1].URL(" ") + c.Nodes[2].URL(""), "NODE_EXTRA_CA_CERTS=" + ca,
		"PASSWORD=" + c.Connect.Password, "CHECKS=" + checks,
		"ORIGIN=" + site.URL, "EXAMPLE=" + example.dir(t), "CHROMIUM=" + chromium,
	}
	for _, program := range []string{"browser", "document"} { // the latter ends by draining a node
		t.Run(program, func(t *testing.T) {
			if program == "browser" && noChromium != nil && optional {
				t.Skipf("NOT HELD: %v", noChromium)
			}
			runProgram(t, c, program, suite.command(e2e.Deadline(t, smokeTimeout), t, "node", program+".mjs"))
		})
	}
}

// startSecureCluster starts three nodes as the manual's page on security does, and allows an origin.
func startSecureCluster(t *testing.T, origin string) (c *localcluster.Cluster, ca string) {
	t.Helper()
	dir := t.TempDir()
	files := certs.Files{CA: filepath.Join(dir, "ca.pem")}
	e2e.Operate(t, 0, "", "cert", "ca", "--dir", dir)
	c = e2e.NewCluster(t, 3, map[string]string{"secure": "true", "tls-ca": files.CA, "http-allowed-origins": origin})
	for _, n := range c.Nodes {
		e2e.Operate(t, 0, "", "cert", "node", "--dir", dir, n.IP)
		files.Cert, files.Key = filepath.Join(dir, n.IP+".pem"), filepath.Join(dir, n.IP+".key")
		n.Flags = map[string]string{"tls-cert": files.Cert, "tls-key": files.Key}
	}
	keeper, err := certs.Open(files, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	c.Connect.TLS = keeper.To("")
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	printed := regexp.MustCompile(`the password (\w+)\n`)
	e2e.Eventually(t, func() string {
		for _, n := range c.Nodes {
			if found := printed.FindStringSubmatch(e2e.ReadLog(t, n)); found != nil {
				c.Connect.User, c.Connect.Password = "admin", found[1]
			}
		}
		return e2e.Not(c.Connect.User != "", "the first password is printed")
	})
	e2e.Start(t, c) // it waits until they see each other
	return c, files.CA
}
