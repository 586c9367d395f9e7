package clients

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

var (
	appsFlag     = flag.String("apps", "", "applications that are run against a cluster, unmodified: a comma list of the names in node/harness/e2e/DESIGN.md, or all")
	appsSources  = flag.String("apps-sources", "", "absolute path of a folder that has each application's source as NAME/")
	appsBinaries = flag.String("apps-binaries", "", "absolute path of a folder that has each application's compiled tests as NAME.test")
	appsServer   = flag.String("apps-server", "", "address of a running server to use in place of nodes of the test's own, such as Cassandra's: whether a failure is nodedb's")
)

var (
	temporal = source{project: "go.temporal.io/server", version: "v1.31.0"}
	jaeger   = source{project: "github.com/jaegertracing/jaeger", version: "v1.76.0"}
)

var jaegerSchema = ddl{
	files: []string{"internal/storage/v1/cassandra/schema/v004-go-tmpl.cql.tmpl"},
	edit: []string{
		"{{.Keyspace}}", "jaeger_v1_dc1", "{{.Replication}}", "{'class': 'SimpleStrategy', 'replication_factor': 1}",
		"{{.CompactionWindowInMinutes}}", "120", "{{.TraceTTLInSeconds}}", "172800", "{{.DependenciesTTLInSeconds}}", "0",
	},
}

// supplied returns the path of name in the folder that a flag names. It skips the test if that is not there:
// these tests never download or build an application.
func supplied(t *testing.T, flagName, folder, name, what string) string {
	t.Helper()
	if folder == "" {
		t.Skipf("needs %s as FOLDER/%s: pass -%s FOLDER (see node/harness/e2e/DESIGN.md)", what, name, flagName)
	}
	if info, err := os.Stat(folder); err != nil || !info.IsDir() || !filepath.IsAbs(folder) {
		t.Fatalf("-%s %s: pass the absolute path of an existing folder", flagName, folder)
	}
	path := filepath.Join(folder, name)
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		t.Skipf("needs %s as %s (see node/harness/e2e/DESIGN.md)", what, path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func appAsked(name string) bool {
	list := strings.Split(*appsFlag, ",")
	return slices.Contains(list, name) || slices.Contains(list, "all")
}

func appsOnly(t *testing.T) {
	t.Helper()
	if *appsFlag == "" {
		t.Skip("needs -apps and the sources of applications: see node/harness/e2e/DESIGN.md")
	}
	for _, name := range strings.Split(*appsFlag, ",") {
		if name != "all" && !slices.ContainsFunc(appSchemas, func(a appSchema) bool { return a.name == name }) {
			t.Fatalf("-apps %s: no such application", name)
		}
	}
}

// appServer gives the address of -apps-server, or of the first of n nodes whose addresses begin with prefix.
func appServer(t *testing.T, prefix string, n int) string {
	t.Helper()
	if *appsServer != "" {
		return *appsServer
	}
	c := e2e.NewClusterAt(t, prefix, n, nil)
	if err := c.CheckFree(); err != nil {
		t.Fatal(err)
	}
	e2e.Start(t, c, c.Nodes...)
	return c.Nodes[0].Address
}
