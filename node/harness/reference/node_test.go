package reference

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// The roles that find out who may use a route. Each one's password is its name.
const (
	plainRole   = "plain"   // has no permission
	grantedRole = "granted" // has all permissions on all keyspaces
)

// runningNode has every feature enabled that adds metrics or routes.
type runningNode struct {
	url     string
	metrics []metrics.Description
}

func startNode(t *testing.T) runningNode {
	collector := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(collector.Close)
	settings, err := config.Load("", config.Ephemeral(), map[string]string{
		"data": t.TempDir(), "authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer",
		"otlp_endpoint": collector.URL, "backup_destination": t.TempDir(), "postgres_port": strconv.Itoa(loopback.Ports()),
		"s3_port": strconv.Itoa(loopback.Ports()),
	})
	if err != nil {
		t.Fatal(err)
	}
	admin := make(chan wire.ClientOptions, 1)
	n, err := node.Start(t.Context(), node.Options{
		Config: settings, FS: disk.Memory(), Logger: slog.New(slog.DiscardHandler),
		Backup:        func(context.Context, *config.Config) (string, error) { return "", nil },
		Administrator: func(name, password string) { admin <- wire.ClientOptions{User: name, Password: password} },
		Fatal:         func(err error) { t.Errorf("the node stopped: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	client, err := wire.Dial(t.Context(), n.Endpoints().CQL, <-admin)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	for _, statement := range []string{
		"CREATE ROLE plain WITH PASSWORD = 'plain' AND LOGIN = true",
		"CREATE ROLE granted WITH PASSWORD = 'granted' AND LOGIN = true",
		"GRANT ALL ON ALL KEYSPACES TO granted",
	} {
		if _, err := client.Query(t.Context(), statement, nil); err != nil {
			t.Fatal(err)
		}
	}
	return runningNode{"http://" + config.WithPort(n.Config.LocalHost(), n.Config.HTTPPort), node.DescribeMetrics(n)}
}

// topic is a section of a page, with the first words of the names that it lists.
type topic struct{ title, prefixes string }

// byTopic calls add for each name, under the heading of the first topic that matches it. The last topic takes the rest.
func byTopic(p *page, topics []topic, names, columns []string, add func(name string)) {
	for i, t := range topics {
		started := false
		names = slices.DeleteFunc(names, func(name string) bool {
			matches := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
			if i < len(topics)-1 && !slices.ContainsFunc(strings.Fields(t.prefixes), matches) {
				return false
			}
			if !started {
				started = true
				p.table("## "+t.title, "", columns...)
			}
			add(name)
			return true
		})
	}
}

var metricsIntro = quoted(`# Metrics

Each node serves its own metrics in Prometheus format at ´/metrics´ on the HTTP port. [Monitoring](../operating/monitoring.md) explains scraping and alerts.
Counters restart from 0 when the node restarts. The metrics of an optional feature, such as scheduled backups, appear only when it is enabled.
The page also has the standard ´go_*´ and ´process_*´ metrics of the Prometheus client, which are not listed here.
`)

var metricTopics = []topic{
	{"Requests", "request cql http postgres sql prepared"},
	{"Tables", "table"},
	{"S3", "s3"},
	{"Coordinator and replicas", "coordinator replica paxos lwt batch read counter view index"},
	{"Storage", "storage purge disk commit open_file"},
	{"Hints", "hints"},
	{"Repair and streaming", "anti_entropy repair stream"},
	{"Cluster", "cluster member metadata protocol clock gossip rpc peer"},
	{"Backups, tracing and the process", ""},
}

func (n runningNode) metricsPage() string {
	p, all := newPage(metricsIntro), map[string]metrics.Description{}
	for _, d := range n.metrics {
		all[strings.TrimPrefix(d.Name, "nodedb_")] = d
	}
	byTopic(p, metricTopics, slices.Sorted(maps.Keys(all)), []string{"Metric", "Type", "Labels", "Description"}, func(name string) {
		d := all[name]
		p.row(code(d.Name), d.Type, code(d.Labels...), cli.MarkdownSentence(d.Help))
	})
	return p.String()
}

var routesIntro = quoted(`# HTTP routes

Every node serves these routes on its HTTP port, 8181 by default. [The HTTP guide](../developing/http.md) has examples,
and ´/openapi.json´ has the schemas of all requests and responses. Errors are ´application/problem+json´ (RFC 9457).

The Access column applies when authentication and authorization are enabled. Without authentication, anyone who can reach the port can use every route.

| Access | Who can use the route |
|---|---|
| public | Anyone, without logging in. |
| any role | Any role that can log in. A statement still requires its own permissions. |
| permission | A role with the required permission on the table. |
| superuser | Superusers only. |
`)

var routeTopics = []topic{
	{"Queries and data", "/v1/query /v1/batch /v1/load /v1/schema /v1/token /v1/logout /v1/access-key /openapi"},
	{"Prometheus and InfluxDB", "/api/ /write /query /ping /health"},
	{"Ring and membership", "/v1/ring /v1/recovery /v1/failover /v1/failback /v1/endpoints"},
	{"Snapshots and restore", "/v1/snapshots /v1/restore"},
	{"Maintenance", "/v1/repair /v1/replica /v1/scrub /v1/check-bucket /v1/flush /v1/compact /v1/drain " +
		"/v1/settings /v1/cluster-settings /v1/upgrade"},
	{"Monitoring", ""},
}

func (n runningNode) routesPage(t *testing.T) string {
	type operation struct {
		Summary, Description string
		Parameters           []struct{ Name, In, Description string }
	}
	var doc struct {
		Paths map[string]map[string]operation
	}
	n.request(t, http.MethodGet, "/openapi.json", plainRole, &doc)
	if len(doc.Paths) == 0 {
		t.Fatal("/openapi.json lists no routes")
	}
	p := newPage(routesIntro)
	byTopic(p, routeTopics, slices.Sorted(maps.Keys(doc.Paths)), []string{"Route", "Access", "Description"}, func(path string) {
		for _, method := range slices.Sorted(maps.Keys(doc.Paths[path])) {
			op, method := doc.Paths[path][method], strings.ToUpper(method)
			text := strings.TrimSpace(cli.MarkdownSentence(op.Summary) + " " + cli.MarkdownText(op.Description))
			for _, parameter := range op.Parameters {
				isFlag := strings.HasPrefix(parameter.Description, "--") // the page of commands explains it
				if parameter.In == "query" && parameter.Description != "" && !isFlag {
					meaning := cli.MarkdownText(strings.TrimSuffix(parameter.Description, "."))
					text += " " + code(parameter.Name) + ": " + meaning + "."
				}
			}
			p.row(code(method+" "+path), n.access(t, method, path), text)
		}
	})
	return p.String()
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// access finds out who may use a route, by requesting it with more and more rights, but never as a superuser.
func (n runningNode) access(t *testing.T, method, path string) string {
	path = pathParameter.ReplaceAllString(path, "x")
	switch {
	case n.request(t, method, path, "", nil) != http.StatusUnauthorized:
		return "public"
	case n.request(t, method, path, plainRole, nil) != http.StatusForbidden:
		return "any role"
	case n.request(t, method, path, grantedRole, nil) != http.StatusForbidden:
		return "permission"
	}
	return "superuser"
}

func (n runningNode) request(t *testing.T, method, path, role string, into any) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, n.url+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	if role != "" {
		r.SetBasicAuth(role, role)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if into != nil {
		err = json.NewDecoder(response.Body).Decode(into)
	}
	if err = cmp.Or(err, response.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode
}
