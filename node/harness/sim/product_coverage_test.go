package sim

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// excused lists the statements and routes that no action draws, each with the reason.
var excused = map[string]string{
	"Use":                    "it changes only the connection, and scripts name the keyspace of every table",
	"Unsupported":            "it stands for statements that are always refused",
	"AlterType.Alter":        "ALTER ... TYPE is always refused",
	"AlterTable.DropCompact": "the model has no COMPACT STORAGE tables; query/cql/conformance compares them with Cassandra",

	"SQL.Explain": "it returns a plan, and the model has none",
	"SQL.JSON":    "it is a format of a plan",
	"SQL.Analyze": "it returns timings, and the model has none",
	"SQL.Markers": "bind parameters do not reach storage; query/sql tests them",
	"SQL.Into":    "see SQL.Key",
	"SQL.Key":     "CREATE TABLE ... AS runs as CREATE TABLE and INSERT ... SELECT, which are drawn",

	"POST /v1/upgrade/hold":   "all simulated nodes run one release; TestRollingUpgrade holds an upgrade of real ones",
	"POST /v1/upgrade/finish": "see POST /v1/upgrade/hold",

	"POST /api/v1/query":           "it is the GET with its parameters in a form",
	"POST /api/v1/query_range":     "it is the GET with its parameters in a form",
	"POST /api/v1/series":          "it is the GET with its parameters in a form",
	"POST /api/v1/labels":          "it is the GET with its parameters in a form",
	"POST /api/v1/format_query":    "it is the GET with its parameters in a form",
	"POST /api/v1/query_exemplars": "it is the GET with its parameters in a form",

	"GET /livez":                         "it reads no data",
	"GET /readyz":                        "it reads no data",
	"GET /ping":                          "it reads no data",
	"GET /health":                        "it reads no data",
	"POST /query":                        "it runs only CREATE KEYSPACE, which is drawn",
	"POST /api/v2/write":                 "it differs from POST /write only in the name of a parameter",
	"GET /api/v1/format_query":           "it reads no data",
	"GET /api/v1/status/buildinfo":       "it reads no data",
	"GET /-/healthy":                     "it reads no data",
	"GET /-/ready":                       "it reads no data",
	"GET /api/v1/alertmanagers":          "it reads no data",
	"GET /api/v1/scrape_pools":           "it reads no data",
	"GET /api/v1/status/config":          "it reads no data",
	"GET /api/v1/status/flags":           "it reads no data",
	"GET /api/v1/targets":                "it reads no data",
	"GET /api/v1/targets/metadata":       "it reads no data",
	"GET /api/v1/rules":                  "it reads no data",
	"GET /api/v1/alerts":                 "it reads no data",
	"GET /api/v1/query_exemplars":        "it reads no data",
	"GET /metrics":                       "it reads no data",
	"GET /v1/doctor":                     "it examines the real machine",
	"GET /v1/profile/{kind}":             "it examines the real process; node/bundle tests it",
	"GET /v1/usage":                      "work takes no virtual time; node/bundle tests it",
	"GET /v1/hot":                        "it reads no data; TestHotReportsRelief has it",
	"POST /v1/queries/{id}/cancel":       "it needs a second client while a query runs",
	"POST /v1/token":                     "only the PostgreSQL port is used with logins; node/harness/e2e tests tokens",
	"POST /v1/logout":                    "see POST /v1/token; package node tests logouts",
	"POST /v1/access-key":                "only the PostgreSQL port is used with logins; package node tests access keys",
	"GET /v1/access-keys":                "see POST /v1/access-key",
	"DELETE /v1/access-keys/{id}":        "see POST /v1/access-key",
	"GET /v1/recovery":                   "see POST /v1/recovery/run",
	"POST /v1/recovery/run":              "it gives up acknowledged writes by design, so the model could require nothing",
	"GET /v1/replica/{keyspace}/{table}": "the final check compares replicas with repair?verify=true instead",
}

// tourOf returns a script that runs each action of a group with each value that the generator can draw for its
// arguments, and at least twice, because many actions drop what they made the time before.
func tourOf(t *testing.T, group string) productScript {
	start := "cluster east=3\ncreate-keyspace simple=2"
	if group == groupFailover {
		start = "cluster east=2 west=2 distance=80\ncreate-keyspace east=2 west=2"
	}
	script, err := parseScript(start + "\ncreate-table\ncreate-table kind=counter\nfill")
	if err != nil {
		t.Fatal(err)
	}
	prelude := slices.Clone(script[1:])
	for _, a := range productActions {
		if a.group != group {
			continue
		}
		for i, more := 0, true; more || i < 2; i++ {
			step := defaultStep(a)
			more = false
			for _, arg := range parseArgs(a.args) {
				values := slices.Compact(arg.choices)
				if !slices.Contains([]string{"keyspace", "table", "node", "p"}, arg.name) && i < len(values) {
					step.args[arg.name], more = values[i], more || i+1 < len(values)
				}
			}
			if a.name == "return" {
				script = append(script, defaultStep(actionNamed("failover")))
			}
			script = append(script, step)
			if group == groupSchema || group == groupTopology {
				script = append(script, defaultStep(actionNamed("check")))
			}
		}
		if strings.HasPrefix(a.name, "drop-") {
			script = append(script, prelude...)
		}
	}
	return script
}

// TestWholeProductCoverage fails when the product has a statement or an HTTP route that the whole-product test neither
// uses nor excuses. The lists come from the parsers' types and from a node's own OpenAPI document. What counts as used
// is what scripts really sent, so an action that is always skipped covers nothing.
func TestWholeProductCoverage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	routes := productRoutes(t)
	missing := map[string]bool{}
	for _, name := range append(statementKinds(t), routes...) {
		missing[name] = true
	}
	for name := range excused {
		if !missing[name] {
			t.Errorf("%s is excused, but the product has no such statement or route", name)
		}
		delete(missing, name)
	}
	for _, name := range countedNames() {
		missing["the action "+name] = true
	}
	alone, err := parseScript("cluster east=3\n" + writeAloneAction.name) // it belongs to no group
	if err != nil {
		t.Fatal(err)
	}
	scripts := []productScript{alone}
	for _, group := range slices.Compact(append([]string{groupAlways, groupWrites}, swarmGroups...)) {
		scripts = append(scripts, tourOf(t, group))
	}
	for _, script := range scripts {
		result := runScript(t, script)
		reportScript(t, result)
		for _, name := range usedBy(result, routes) {
			delete(missing, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		t.Errorf("no script used %s: add an action to productActions, or a reason to excused", name)
	}
}

// usedBy names the actions, statement kinds and routes that a run has used.
func usedBy(result *productResult, routes []string) (names []string) {
	for name, counts := range result.Counts {
		if counts[stepRan] > 0 {
			names = append(names, "the action "+name)
		}
	}
	for text := range result.statements {
		if parsed, err := cql.Parse(text); err == nil {
			value := reflect.ValueOf(parsed.Statement).Elem()
			names = append(names, value.Type().Name())
			names = append(names, forms(value.Type().Name(), value, false)...)
		} else if statement, bad := syntax.Parse(text); bad == nil {
			names = append(names, forms("SQL", reflect.ValueOf(statement).Elem(), false)...)
		}
	}
	for _, route := range routes {
		pattern := regexp.MustCompile("^" + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route, "[^/]+") + "$")
		if slices.ContainsFunc(slices.Collect(maps.Keys(result.requests)), pattern.MatchString) {
			names = append(names, route)
		}
	}
	return names
}

// notForms matches the fields of a statement that do not select what it does.
var notForms = regexp.MustCompile(`Exists$|^(Pos|Table|Type|End|Evident)$`)

// forms names the fields that are set in a statement, or all of them. ALTER and SQL statements have one type each, with
// a field for each thing that they can do.
func forms(kind string, statement reflect.Value, all bool) (names []string) {
	for i := range statement.NumField() {
		if name := statement.Type().Field(i).Name; !notForms.MatchString(name) && (all || !statement.Field(i).IsZero()) {
			names = append(names, kind+"."+name)
		}
	}
	return names
}

// statementKinds lists the types that implement cql.Statement, and the forms of ALTER and SQL statements.
func statementKinds(t *testing.T) (kinds []string) {
	files, err := filepath.Glob("../../../query/cql/syntax/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("the sources of query/cql/syntax are not found: %v", err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && f.Name.Name == "statement" {
				if kind := strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*"); ast.IsExported(kind) {
					kinds = append(kinds, kind)
				}
			}
		}
	}
	kinds = append(kinds, forms("AlterTable", reflect.ValueOf(cql.AlterTable{}), true)...)
	kinds = append(kinds, forms("AlterType", reflect.ValueOf(cql.AlterType{}), true)...)
	return append(kinds, forms("SQL", reflect.ValueOf(syntax.Statement{}), true)...)
}

// productRoutes lists a node's routes as "METHOD /path".
func productRoutes(t *testing.T) (routes []string) {
	var document string
	fetch := &productAction{name: "openapi", run: func(r *productRun, _ productStep) stepOutcome {
		document = r.admin(1, "GET /openapi.json")
		return stepRan
	}}
	reportScript(t, runScript(t, productScript{defaultStep(&clusterAction), defaultStep(fetch)}))
	var api struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(document), &api); err != nil {
		t.Fatal(err)
	}
	for path, methods := range api.Paths {
		for method := range methods {
			routes = append(routes, strings.ToUpper(method)+" "+path)
		}
	}
	return slices.DeleteFunc(routes, func(route string) bool { return route == "GET /openapi.json" })
}
