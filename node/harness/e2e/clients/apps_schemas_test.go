package clients

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// source says which source of an application the checks were written for.
type source struct {
	project string // a Go module, or a repository's OWNER/NAME
	version string // a tag or a whole commit id
}

// appSchema is an application whose schema is built, and whose statements are prepared.
type appSchema struct {
	name string
	source
	schema ddl
	code   []string       // folders with statements
	except *regexp.Regexp // files in them that are for other databases
	not    *regexp.Regexp // statements for older versions or other schemas, that Cassandra 5 refuses too
}

// ddl is an application's schema in its source.
type ddl struct {
	files   []string       // or folders. Those in a programming language are read for their CREATE TABLE
	extract *regexp.Regexp // where it lies in files of other languages: its first group
	edit    []string       // old and new texts, in pairs: what the application itself replaces before it runs it
}

const cadenceCode = "common/persistence/nosql/nosqlplugin/cassandra"

var appSchemas = []appSchema{
	{
		name: "temporal", source: temporal,
		schema: ddl{files: []string{"schema/cassandra/temporal/schema.cql", "tools/cassandra/cqlclient.go"}},
		code:   []string{"common/persistence/cassandra", "tools/cassandra"},
	},
	{
		name: "cadence", source: source{project: "github.com/uber/cadence", version: "v1.4.5"},
		schema: ddl{files: []string{"schema/cassandra/cadence/schema.cql", "schema/cassandra/visibility/schema.cql", cadenceCode + "/schema.go"}},
		code:   []string{cadenceCode},
	},
	{
		name: "jaeger", source: jaeger,
		schema: jaegerSchema, code: []string{"internal/storage/v1/cassandra", "internal/storage/distributedlock/cassandra"},
		not: regexp.MustCompile(`(INTO|FROM) dependencies\b`),
	},
	{
		name: "zipkin", source: source{project: "openzipkin/zipkin", version: "3.6.1"},
		schema: ddl{
			files: []string{"zipkin-storage/cassandra/src/main/resources/zipkin2-schema.cql", "zipkin-storage/cassandra/src/main/resources/zipkin2-schema-indexes.cql"},
			edit:  []string{"AND read_repair_chance = 0\n", "", "AND dclocal_read_repair_chance = 0\n", ""},
		},
		code: []string{"zipkin-storage/cassandra/src/main/java"},
	},
	{
		name: "kong", source: source{project: "Kong/kong", version: "2.8.5"},
		schema: ddl{files: []string{"kong/db/migrations/core", "kong/db/strategies/cassandra/connector.lua"}, extract: regexp.MustCompile(`cassandra = \{\s*up = \[\[((?s:.*?))\]\]`)},
		code:   []string{"kong/cluster_events/strategies", "kong/db/strategies/cassandra"}, not: regexp.MustCompile(`system\.schema_|EPOCH`),
	},
	{
		name: "reaper", source: source{project: "thelastpickle/cassandra-reaper", version: "4.2.3"},
		schema: ddl{files: []string{"src/server/src/main/resources/db/cassandra"}},
		code:   []string{"src/server/src/main/java/io/cassandrareaper/storage"}, except: regexp.MustCompile(`Memory|[sS]qlite`),
	},
	{
		name: "wire", source: source{project: "wireapp/wire-server", version: "v5.29.0"},
		schema: ddl{files: []string{"cassandra-schema.cql"}},
		code:   []string{"libs/wire-subsystems/src", "services/brig/src", "services/galley/src", "services/gundeck/src", "services/spar/src"},
		not:    regexp.MustCompile(`subconversation_out_of_sync`),
	},
	{
		name: "killrvideo", source: source{project: "KillrVideo/killrvideo-data", version: "e1a86856084d36df2238df6204dee9027b50bffe"},
		schema: ddl{files: []string{"schema-v3.cql"}},
	},
}

// dir returns the application's folder under -apps-sources, or skips the test.
func (s source) dir(t *testing.T, name string) string {
	t.Helper()
	return supplied(t, "apps-sources", *appsSources, name, "the source of "+s.project+" "+s.version)
}

// files are the contents of the files at or below some paths, in the order of their names, with their extensions.
func files(t *testing.T, dir string, paths []string, except *regexp.Regexp) (out [][2]string) {
	t.Helper()
	for _, path := range paths {
		err := filepath.WalkDir(filepath.Join(dir, path), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.HasSuffix(path, "_test.go") || except != nil && except.MatchString(path) {
				return err
			}
			raw, err := os.ReadFile(path)
			out = append(out, [2]string{filepath.Ext(path), string(raw)})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// script is the schema as the application runs it.
func (s *ddl) script(t *testing.T, dir string) string {
	t.Helper()
	var script strings.Builder
	for _, f := range files(t, dir, s.files, nil) {
		if s.extract != nil && s.extract.MatchString(f[1]) {
			for _, m := range s.extract.FindAllStringSubmatch(f[1], -1) {
				script.WriteString(m[1] + "\n;")
			}
			continue
		}
		text := f[1]
		if tokens[f[0]] != nil {
			text = strings.Join(read(f).statements(tableStart).whole, "\n;")
		}
		script.WriteString(text + "\n;")
	}
	return strings.NewReplacer(s.edit...).Replace(script.String())
}

var createKeyspace = regexp.MustCompile(`(?i)CREATE KEYSPACE (?:IF NOT EXISTS )?(\w+)`)

// TestAppSchemas builds the schemas of applications and prepares the statements that their sources spell out.
func TestAppSchemas(t *testing.T) {
	loopback.Require(t)
	appsOnly(t)
	server := appServer(t, e2e.NewPrefix(), 1)
	for _, a := range appSchemas {
		t.Run(a.name, func(t *testing.T) {
			if !appAsked(a.name) {
				t.Skip("run it with -apps " + a.name)
			}
			a.run(t, server)
		})
	}
}

// build runs a schema's statements, and drops its keyspaces when the test ends.
func build(t *testing.T, server, name, script string) (keyspaces []string, statements int) {
	t.Helper()
	for _, m := range createKeyspace.FindAllStringSubmatch(script, -1) {
		keyspaces = append(keyspaces, m[1])
	}
	first := e2e.DialApp(t, server)
	if keyspaces == nil {
		keyspaces = []string{"app_" + name}
		e2e.Exec(t, first, "CREATE KEYSPACE "+keyspaces[0]+" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE "+keyspaces[0])
	}
	t.Cleanup(func() {
		c := e2e.DialApp(t, server)
		for _, k := range keyspaces {
			e2e.Exec(t, c, "DROP KEYSPACE IF EXISTS "+k)
		}
	})
	for _, p := range cql.Split(script).Statements {
		if _, err := first.Query(e2e.Deadline(t, e2e.Wait), p.Text, nil); err != nil {
			t.Errorf("%v\n%s", err, p.Text)
			continue
		}
		statements++
	}
	return keyspaces, statements
}

func (a *appSchema) run(t *testing.T, server string) {
	dir := a.dir(t, a.name)
	keyspaces, built := build(t, server, a.name, a.schema.script(t, dir))
	var in []*wire.Client
	for _, k := range keyspaces {
		c := e2e.DialApp(t, server)
		e2e.Exec(t, c, "USE "+k)
		in = append(in, c)
	}
	found := read(files(t, dir, a.code, a.except)...).statements(statementStart)
	prepared := 0
	for _, s := range found.whole {
		if a.not != nil && a.not.MatchString(s) {
			continue
		}
		if err := prepareIn(t, in, s); err != nil {
			t.Errorf("%v\n%s", err, s)
			continue
		}
		prepared++
	}
	t.Logf("%s: %d statements built its schema, %d were prepared; %d that it completes when it runs were left out", a.name, built, prepared, found.open)
}

// prepareIn prepares a statement in the first keyspace that has its table.
func prepareIn(t *testing.T, in []*wire.Client, statement string) error {
	t.Helper()
	var errs []string
	for _, c := range in {
		_, err := c.Prepare(e2e.Deadline(t, e2e.Wait), statement)
		if err == nil {
			return nil
		}
		errs = append(errs, err.Error())
	}
	return fmt.Errorf("%s", strings.Join(errs, "; "))
}
