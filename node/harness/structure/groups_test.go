package structure

import (
	"slices"
	"strings"
	"testing"
)

// groups lists the groups inside a top-level folder, highest first. A package may import its own group and later ones.
// It belongs to the group with the longest matching path; the folder's own name matches only the package itself.
var groups = map[string][]string{
	"query": {
		"query/integration", "query/upload", "query/server", "query/client", "query", "query/sqlsession",
		"query/objectstore", "query/changes", "query/planner",
		"query/sql",
		"query/transaction", "query/cql/exec", "query/constraints", "query/sequence", "query/cql",
		"query/dialect",
		"query/auth", "query/activity", "query/wire", "query/formats", "query/postgres",
	},
	"node": {
		"node/integration", "node/cli", "node/nodetest", "node/bench", "node/demo", "node/harness", "node/localcluster", "node/backup",
		"node/consumer", "node/bundle",
		"node", "node/admin/remote", "node/admin", "node/maintenance", "node/monitor/peers",
		"node/security", "node/backup/snapshot", "node/admin/api", "node/monitor", "node/host", "node/console",
		"node/config", "node/packaging",
	},
}

// clientMayImport is all that query/client may use of the rest of query: it reaches a node only over the network.
var clientMayImport = []string{
	"query/wire", "query/cql/syntax", "query/sql/syntax", "query/formats/attribute", "query/formats", "query/formats/parquet",
	"query/postgres/pgtext",
}

func isIn(pkg, folder string) bool { return pkg == folder || strings.HasPrefix(pkg, folder+"/") }

// groupOf returns a package's position in groups, or -1.
func groupOf(pkg string) int {
	top, _, _ := strings.Cut(pkg, "/")
	order, found := groups[top], -1
	for i, group := range order {
		matches := pkg == group || group != top && isIn(pkg, group)
		if matches && (found < 0 || len(group) > len(order[found])) {
			found = i
		}
	}
	return found
}

func TestGroupsImportDownward(t *testing.T) {
	all, _ := load(t)
	for _, s := range all {
		top, _, _ := strings.Cut(s.pkg, "/")
		if s.test || groups[top] == nil {
			continue
		}
		if groupOf(s.pkg) < 0 {
			t.Errorf("%s is in no group of %s: add it to groups", s.pkg, top)
		}
		for _, to := range s.own() {
			switch {
			case !isIn(to, top):
			case groupOf(to) < groupOf(s.pkg):
				t.Errorf("%s may not import %s, which is in a higher group", s.path, to)
			case isIn(s.pkg, "query/client") && !isIn(to, "query/client") && !slices.Contains(clientMayImport, to):
				t.Errorf("%s may not import %s: clients reach a node only over the network", s.path, to)
			}
		}
	}
}

// forbiddenImports lists imports that the order of the groups would allow.
var forbiddenImports = []struct{ from, to, why string }{
	{"query/server", "query/client", "servers import no client; move what both use to a lower group"},
	{"node/backup", "query/server", "backup imports no server; move what both use to a lower group"},
}

func TestForbiddenImports(t *testing.T) {
	all, _ := load(t)
	for _, rule := range forbiddenImports {
		for _, s := range all {
			if s.test || !isIn(s.pkg, rule.from) {
				continue
			}
			for _, to := range s.own() {
				if isIn(to, rule.to) {
					t.Errorf("%s may not import %s: %s", s.path, to, rule.why)
				}
			}
		}
	}
}

// The harness brings checkers and their libraries, which nobody who builds nodedb should have to compile.
func TestOnlyTestsImportTheHarness(t *testing.T) {
	all, _ := load(t)
	for _, s := range all {
		for _, to := range s.own() {
			if !s.test && !isIn(s.pkg, "node/harness") && isIn(to, "node/harness") {
				t.Errorf("%s may not import %s, which is only for tests", s.path, to)
			}
		}
	}
}
