package kinds

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The table of these tests is in a schema other than public, so that its stored name is no part of its full name.
const (
	fullName   = "shop.sales.leads"
	storedName = "shop__sales.leads"
)

// namedCommands run each command that takes a table, in this order. {t} is the table's full name, {dir} a folder, and
// {http} and {cql} select the node. A line that ends with an arrow has to print what follows the arrow.
var namedCommands = []string{
	"load {dir}/rows.csv --table {t} {cql} -> {t}: 1 rows",
	"unload - --format csv --table {t} {cql} -> 2,loaded",
	"status {t} {http} -> Table {t}",
	"repair {t} --now {http}",
	"undo {t} --list {http} -> nodedb undo {t} CHANGE",
	"changes {t} --from earliest --until now {http} -> loaded",
	"backup {dir}/backups {t} {http}",
	"backup verify {dir}/backups {t} -> {t} can be restored",
	"restore {dir}/backups {t} --as {t}_copy {http} -> : {t}_copy",
	"changes digest {t} {http}",
	"verify --digest {dir}/digest.json {t} {http} -> {t}: replayed",
	"nodetool flush {t} {http}",
	"nodetool compact {t} {http}",
	"nodetool garbagecollect {t} {http}",
	"nodetool repair {t} {http} -> {t}, 0 rows differed",
	"nodetool tablestats {t} {http} -> Table: leads",
	"nodetool cfstats {t} {http} -> Table: leads",
	"nodetool tablehistograms {t} {http} -> leads histograms",
	"nodetool cfhistograms {t} {http} -> leads histograms",
	"nodetool getendpoints {t} 1 {http}",
	"nodetool toppartitions {t} 10 {http}",
	"nodetool snapshot {t} --tag first {http}",
	"nodetool snapshot --kt-list {t} --tag second {http}",
	"tombstones {http} -> {t}",
	"shell {cql} -e TRUNCATE/**/{t}_copy",
	"undrop {t}_copy --as {t}_back {http} -> : {t}_back",
}

// namedOtherwise are the commands that take a table and are not in namedCommands.
var namedOtherwise = map[string]string{
	"backup mount":     "checkMountByName runs it, because it doesn't end",
	"nodetool refresh": "checkRefreshByName runs it, because it requires Cassandra's files",
	"import":           "checkImportByName runs it, because it requires a second cluster",
	"shell":            "its tables are in statements",
}

// tablePlaceholder matches the value of a flag that takes tables, in the flag's help.
var tablePlaceholder = regexp.MustCompile("`[^`]*TABLES?\\b[^`]*`|SCHEMA.TABLE")

// takesTable reports whether the help of a command's arguments or flags mentions a table.
func takesTable(c *urfave.Command) bool {
	return strings.Contains(c.ArgsUsage, "TABLE") || slices.ContainsFunc(c.Flags, func(f urfave.Flag) bool {
		documented, ok := f.(urfave.DocGenerationFlag)
		return ok && tablePlaceholder.MatchString(documented.GetUsage())
	})
}

// allCommands returns the commands by their names, such as "backup verify".
func allCommands() map[string]*urfave.Command {
	all := map[string]*urfave.Command{}
	var add func(prefix string, commands []*urfave.Command)
	add = func(prefix string, commands []*urfave.Command) {
		for _, c := range commands {
			all[prefix+c.Name] = c
			add(prefix+c.Name+" ", c.Subcommands)
		}
	}
	add("", cli.Commands(nil))
	add("nodetool ", cli.NodetoolVerbs())
	return all
}

// commandOf returns the name of the command that some words begin with, or "".
func commandOf(all map[string]*urfave.Command, words []string) (name string) {
	for i := range words {
		if longer := strings.Join(words[:i+1], " "); all[longer] != nil {
			name = longer
		}
	}
	return name
}

func TestEveryCommandThatTakesATableIsNamed(t *testing.T) {
	all, covered := allCommands(), map[string]bool{}
	for _, line := range namedCommands {
		if typed, _, _ := strings.Cut(line, " -> "); strings.Contains(typed, "{t}") {
			covered[commandOf(all, strings.Fields(typed))] = true
		}
	}
	for name, c := range all {
		if takesTable(c) && !covered[name] && namedOtherwise[name] == "" {
			t.Errorf("nodedb %s takes a table: add it to namedCommands", name)
		}
	}
	for name := range namedOtherwise {
		if all[name] == nil || !takesTable(all[name]) {
			t.Errorf("nodedb %s is in namedOtherwise, and takes no table", name)
		}
	}
}

// startShop starts a node with the schema shop.sales, and returns a client whose SQL runs in that database.
func startShop(t *testing.T) (*database, *client) {
	d := startDatabase(t, 1)
	must(t, d.admin.sql("CREATE DATABASE shop"))
	inShop := d.login(t, superuser, 0)
	inShop.postgres = strings.Replace(inShop.postgres, "/postgres?", "/shop?", 1)
	must(t, inShop.sql("CREATE SCHEMA sales"))
	return d, inShop
}

func TestATableHasOneName(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	d, inShop := startShop(t)
	must(t, inShop.sql("CREATE TABLE sales.leads (id int PRIMARY KEY, v text) WITH (history = '1d')"))
	must(t, inShop.sql("INSERT INTO sales.leads VALUES (1, 'first')"))
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "rows.csv"), []byte("id,v\n2,loaded\n"), 0o600))
	fill := strings.NewReplacer("{t}", fullName, "{dir}", dir, "{http}", d.host(), "{cql}", "--host="+d.Nodes[0].CQL())
	for _, line := range namedCommands {
		typed, want, _ := strings.Cut(fill.Replace(line), " -> ")
		out, err := nodedb(strings.Fields(typed)...)
		if strings.HasPrefix(typed, "changes digest") { // its output is JSON, which keeps the stored names
			must(t, os.WriteFile(filepath.Join(dir, "digest.json"), []byte(out), 0o600))
			out = ""
		}
		if err != nil || !strings.Contains(out, want) || strings.Contains(out, storedName) {
			t.Errorf("nodedb %s: got %v, and want %q without the stored name in:\n%s", typed, err, want, out)
		}
	}
	t.Run("the stored name still works", func(t *testing.T) {
		must(t, run([]string{"status", storedName, d.host()}, []string{"status", "sales.leads", "-d", "shop", d.host()}))
	})
	t.Run("errors", func(t *testing.T) { checkErrorsByName(t, d, inShop, dir) })
	t.Run("mount", func(t *testing.T) { checkMountByName(t, d, dir) })
	t.Run("refresh", func(t *testing.T) { checkRefreshByName(t, d) })
	t.Run("import", func(t *testing.T) { checkImportByName(t, d) })
	t.Run("routes", func(t *testing.T) { checkRoutesByName(t, d) })
}

func checkErrorsByName(t *testing.T, d *database, inShop *client, dir string) {
	const missing = "shop.sales.missing"
	for _, err := range []error{
		inShop.sql("SELECT * FROM sales.missing"),
		inShop.sql("ALTER TABLE sales.missing ADD w text"),
		run([]string{"repair", missing, "--now", d.host()}),
		run([]string{"nodetool", "flush", missing, d.host()}),
		run([]string{"restore", filepath.Join(dir, "backups"), missing, d.host()}),
		run([]string{"changes", missing, d.host()}),
	} {
		if a, ok := errors.AsType[*answer](err); !ok || !strings.Contains(a.err.Error(), missing) {
			t.Errorf("the error does not name %s: %v", missing, err)
		}
	}
}

func checkMountByName(t *testing.T, d *database, dir string) {
	tb := &table{keyspaceName: "shop.sales", tableName: "leads"}
	must(t, mount(&round{clusters: &clusters{source: d}, t: t, dir: dir}, []*table{tb}))
	if rows, err := tb.mounted.cqlRows("SELECT count(*) FROM " + storedName); err != nil || !slices.Equal(rows, []string{"2"}) {
		t.Errorf("the mount has %v rows, and %v", rows, err)
	}
}

// checkRefreshByName requires that the command looks for the files in the table's folder.
func checkRefreshByName(t *testing.T, d *database) {
	err := run([]string{"nodetool", "refresh", fullName, d.host()})
	if folder := filepath.Join("upload", "shop__sales", "leads"); err == nil || !strings.Contains(err.Error(), folder) {
		t.Errorf("the error does not name %s: %v", folder, err)
	}
}

func checkImportByName(t *testing.T, source *database) {
	target, inShop := startShop(t)
	must(t, run([]string{"import", "--only", fullName, source.Nodes[0].CQL(), target.Nodes[0].CQL()}))
	if rows, err := inShop.sqlRows("SELECT count(*) FROM " + fullName); err != nil || !slices.Equal(rows, []string{"2"}) {
		t.Errorf("the copy has %v rows, and %v", rows, err)
	}
}

// routeInputs are the query and the body that a route requires before it looks for its table.
var routeInputs = map[string]struct{ query, contentType, body string }{
	"changes":      {query: "to=now"},
	"cutSnapshot":  {query: "step=begin"},
	"endpoints":    {query: "key=1"},
	"load":         {contentType: "text/csv", body: "id,v\n3,uploaded\n"},
	"moveSpan":     {query: "after=1&through=2&to={node}"},
	"replicaRows":  {contentType: "application/json", body: `{"range": {"after": "1", "through": "2"}}`},
	"splitSpans":   {query: "at=1"},
	"restoreState": {contentType: "application/json", body: "{}"},
	"undo":         {contentType: "application/json", body: `{"from": "-1s", "dry_run": true}`},
}

// operation is a route in the OpenAPI document.
type operation struct {
	ID         string `json:"operationId"`
	Parameters []struct{ Name, In string }
}

// checkRoutesByName sends three requests to every route that has a parameter table. The full name must have the outcome
// of the stored name, and a missing table another.
func checkRoutesByName(t *testing.T, d *database) {
	var document struct {
		Paths map[string]map[string]operation
	}
	must(t, d.Nodes[0].GetJSON(t.Context(), "/openapi.json", &document))
	checked := map[string]bool{}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for method, o := range document.Paths[path] {
			if !slices.ContainsFunc(o.Parameters, func(p struct{ Name, In string }) bool { return p.Name == "table" }) {
				continue
			}
			checked[o.ID] = true
			outcome := func(name string) string { return routeOutcome(t, d, strings.ToUpper(method), path, o.ID, name) }
			full, stored, missing := outcome(fullName), outcome(storedName), outcome("shop.sales.missing")
			ignoresMissing := o.ID == "cutSnapshot" // it skips the tables that were dropped during a backup
			if full != stored || full == missing && !ignoresMissing {
				t.Errorf("%s %s (see routeInputs):\nfull name: %s\nstored name: %s\nmissing table: %s", method, path, full, stored, missing)
			}
		}
	}
	for id := range routeInputs {
		if !checked[id] {
			t.Errorf("%s is in routeInputs, and is no route that takes a table", id)
		}
	}
}

// routeOutcome returns the status of a request, and the errors in its response.
func routeOutcome(t *testing.T, d *database, method, path, id, name string) string {
	in, last := routeInputs[id], strings.LastIndexByte(name, '.')
	if !strings.Contains(path, "{table}") {
		in.query += "&table={table}"
	}
	target := strings.NewReplacer("{keyspace}/{table}", name[:last]+"/"+name[last+1:], "{table}", name,
		"{name}", id+strings.ReplaceAll(name, ".", "_"), "{node}", d.Nodes[0].IP).Replace(path + "?" + in.query)
	r, err := http.NewRequestWithContext(t.Context(), method, d.Nodes[0].URL(target), strings.NewReader(in.body))
	must(t, err)
	r.SetBasicAuth(superuser, passwordOf(superuser))
	if in.contentType != "" {
		r.Header.Set("Content-Type", in.contentType)
	}
	response, err := d.admin.web.Do(r)
	must(t, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	var errs struct {
		Detail string
		Tables []struct{ Error string }
	}
	_ = json.Unmarshal(body, &errs) // other responses have no such members
	return fmt.Sprint(response.StatusCode, errs)
}
