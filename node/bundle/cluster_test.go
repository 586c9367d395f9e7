package bundle

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/credentials"
)

func connect(c *nodetest.Cluster, role string) remote.Node {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var me credentials.Me
	me.User, me.Password = role, marker
	return remote.New(c.Nodes[0].Endpoints().HTTP, 0, me, client)
}

func get(t *testing.T, n remote.Node, route string) ([]byte, error) {
	c := collector{Options: Options{Timeout: time.Minute}}
	return c.fetch(t.Context(), n, part{route: route})
}

// planted has a statement on each line. $ stands for the marker.
const planted = `CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}
CREATE TABLE k.t (k text, c text, v text, m text MASKED WITH mask_replace('$'), PRIMARY KEY (k, c)) WITH comment = '$'
CREATE INDEX by_v ON k.t (v)
INSERT INTO k.t (k, c, v) VALUES ('$', '$', '$')
DELETE FROM k.t WHERE k = '$' AND c = '$2'
SELECT v AS $ FROM k.t WHERE k = '$'
CREATE SCHEMA o
CREATE TABLE o.t (k bigint PRIMARY KEY) WITH ordered = true
ALTER TABLE o.t SPLIT AT VALUES (7171717171717171)`

const plantedSQL = `CREATE TYPE mood AS ENUM ('$')
CREATE TABLE t (k text PRIMARY KEY, v text DEFAULT '$' CHECK (v <> '$2'), e mood, es mood[])
CREATE TABLE f (k int PRIMARY KEY, v time DEFAULT '01:02:03.456')
CREATE TABLE g (k text PRIMARY KEY, v text GENERATED ALWAYS AS (k || '$') STORED)
CREATE UNIQUE INDEX ON t ((v || '$')) WHERE v <> '$3'
CREATE VIEW w AS SELECT k FROM t WHERE v = '$'
COMMENT ON COLUMN t.v IS '$'
INSERT INTO t (k, e) VALUES ('$', '$')`

func TestABundleHasNoRowsOrSecrets(t *testing.T) {
	c := nodetest.Start(t, nodetest.Nodes(2),
		nodetest.Setting("authenticator", "PasswordAuthenticator"), nodetest.Setting("authorizer", "CassandraAuthorizer"),
		nodetest.Setting("data", filepath.Join(t.TempDir(), marker)), nodetest.Setting("audit_roles", marker),
		nodetest.Setting("otlp_headers", "key="+marker), nodetest.Setting("slow_query_log_timeout", "1ns"))
	plant := strings.NewReplacer("$", marker).Replace
	c.Exec(plant(`CREATE ROLE $ WITH PASSWORD = '$' AND LOGIN = true AND SUPERUSER = true;
		CREATE ROLE $2 WITH PASSWORD = '$' AND LOGIN = true; CREATE DATABASE d`))
	n := connect(c, marker)
	for database, script := range map[string]string{"": planted, "d": plantedSQL} {
		for statement := range strings.Lines(plant(script)) {
			request, err := json.Marshal(object{"cql": statement, "database": database})
			must(t, err)
			if err := n.Call(t.Context(), http.MethodPost, "/v1/query", request, nil); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
	}
	if err := n.Execute(t.Context(), plant("INSERT INTO o.t (k) VALUES ('$')")); err == nil {
		t.Error("text was accepted as a number")
	}
	var key struct {
		Secret string `json:"secret_access_key"`
	}
	must(t, n.Call(t.Context(), http.MethodPost, "/v1/access-key", nil, &key))
	must(t, n.Call(t.Context(), http.MethodPost, "/v1/compact?table=k.t", nil, nil))
	const spanBound, frozenDefault = "71717171717171", "01:02:03.456"
	for route, secret := range map[string]string{
		"/v1/schema": marker, "/v1/settings": marker, "/v1/slow": marker, "/v1/node/tables": marker,
		"/v1/doctor": frozenDefault, "/v1/ring-plan": spanBound, "/v1/usage": marker,
	} {
		if response, err := get(t, n, route); !strings.Contains(string(response), secret) {
			t.Errorf("%s lacks %s, so the test would prove nothing: %v", route, secret, err)
		}
	}

	manifest, files := unpack(t, n, spanBound, frozenDefault, key.Secret, "$2a$")
	if len(manifest.Missing) > 0 {
		t.Errorf("missing: %v", manifest.Missing)
	}
	expect(t, files, map[string]string{
		"cluster/schema.json": `"mood[]"`, "cluster/indexes.json": "by_v", "cluster/doctor.json": "frozen-default",
		"cluster/timeline-24h.json": "step_seconds", "cluster/status.json": `"up"`,
	})
	for _, m := range c.Nodes[0].Status().Nodes {
		in := folderOf(m.Address)
		expect(t, files, map[string]string{
			in + "node.json": `"release": "nodetest"`, in + "settings.json": `"value": "PasswordAuthenticator"`,
			in + "jobs.json": "hint_delivery", in + "metrics.txt": `keyspace="k"`, in + "goroutine.pprof": "pebble",
		})
	}
	_, err := Write(t.Context(), io.Discard, connect(c, marker+"2"), Options{Timeout: time.Minute})
	if r, ok := errors.AsType[*remote.Refusal](err); !ok || r.Status != http.StatusForbidden {
		t.Errorf("a role that is no superuser gets %v", err)
	}
	t.Run("metrics name roles only to their readers", func(t *testing.T) { checkRolesInMetrics(t, c, marker+"2") })
}

func checkRolesInMetrics(t *testing.T, c *nodetest.Cluster, role string) {
	for _, granted := range []bool{false, true} {
		if granted {
			c.Exec("GRANT SELECT ON system_auth.roles TO " + role)
		}
		page, err := get(t, connect(c, role), "/metrics")
		must(t, err)
		named, summed := strings.Contains(string(page), marker), strings.Contains(string(page), `owner="(other)"`)
		if named != granted || summed == granted {
			t.Errorf("granted: %t, named: %t, added up: %t", granted, named, summed)
		}
	}
}

func TestOnlyListedSettingsKeepFreeText(t *testing.T) {
	for _, k := range config.Keys() {
		c := config.Default()
		free := c.Set(k.Name, marker) == nil
		if free && settingValue(object{"name": k.Name}, "value", marker) != listed(plainSettings, k.Name) {
			t.Errorf("%s accepts any text, and its value is kept", k.Name)
		}
	}
}

func TestANodeServesEveryKindOfProfile(t *testing.T) {
	n := connect(nodetest.Start(t), "")
	for kind, sample := range map[string]string{
		"cpu?seconds=0.01": "cpu", "heap": "inuse_space", "allocs?seconds=0.01": "inuse_space", "goroutine": "goroutine",
		"mutex?seconds=0.01": "delay", "block?seconds=0.01": "delay",
	} {
		response, err := get(t, n, "/v1/profile/"+kind)
		must(t, err)
		p, err := profile.ParseData(response)
		must(t, err)
		if got := p.SampleType[len(p.SampleType)-1].Type; got != sample {
			t.Errorf("%s has samples of %s", kind, got)
		}
	}
	if trace, err := get(t, n, "/v1/profile/trace?seconds=0.01"); !strings.HasPrefix(string(trace), "go 1.") {
		t.Errorf("the trace is %.20q, %v", trace, err)
	}
	for _, wrong := range []string{"cmdline", "cpu?seconds=121", "cpu?seconds=0", "cpu?seconds=NaN", "cpu?seconds=1s"} {
		_, err := get(t, n, "/v1/profile/"+wrong)
		if r, ok := errors.AsType[*remote.Refusal](err); !ok || r.Status != http.StatusBadRequest {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}
