package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// call sends a request, such as "GET /v1/settings", to the node's HTTP port.
func (m *machine) call(request string, answer any) error {
	method, path, _ := strings.Cut(request, " ")
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return remote.New(m.Config.Listen, m.Config.HTTPPort, credentials.Me{}, client).Call(m.t.Context(), method, path, nil, answer)
}

func (m *machine) change(request string) (changed api.ChangedSetting) {
	m.t.Helper()
	if err := m.call(request, &changed); err != nil {
		m.t.Fatal(request, ": ", err)
	}
	return changed
}

func (m *machine) wantRefusal(request, want string) {
	m.t.Helper()
	if err := m.call(request, new(any)); !strings.Contains(fmt.Sprint(err), want) {
		m.t.Errorf("%s: got %v, want %q", request, err, want)
	}
}

func (m *machine) wantSetting(name, text string, source config.Source) {
	m.t.Helper()
	got, inForce := m.instance.settings.Values()[name], m.cluster.Config().Values()[name]
	if got.Text != text || inForce != text || got.Source != source {
		m.t.Errorf("%s has %s as %+v, and %s is in force; want %s from %s", m.address, name, got, inForce, text, source)
	}
}

func (m *machine) ask(statement string) error {
	params := &query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
	_, err := m.Engine().Query(m.t.Context(), &query.Session{}, statement, params)
	return err
}

func TestASettingLastsAndReachesEveryNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	const name, route = "max_hint_window", "/v1/cluster-settings/max_hint_window"
	a, b, down, later := newMachine(t, 101), newMachine(t, 102), newMachine(t, 103), newMachine(t, 104)
	startTogether(t, a, b, down)
	down.stop()
	b.change("POST /v1/settings/" + name + "?value=1h")
	got := a.change("POST " + route + "?value=24h")
	if differ := got.Setting.Differ; len(differ) != 1 || differ[0].Address != b.Config.Listen || differ[0].Value != "1h0m0s" ||
		len(got.Unheard) != 1 || !strings.HasPrefix(got.Unheard[0], down.Config.Listen) {
		t.Errorf("the change reports %+v", got)
	}
	a.wantSetting(name, "24h0m0s", config.FromCluster)
	b.wantSetting(name, "1h0m0s", config.FromNode)

	a.stop()
	b.stop()
	a.start().wantSetting(name, "24h0m0s", config.FromCluster) // from its own disk
	a.wantRefusal("POST "+route+"?value=2h", "--local")
	a.change("POST /v1/settings/" + name + "?value=2h")
	a.wantSetting(name, "2h0m0s", config.FromNode)
	a.change("POST /v1/settings/" + name + "/reset")

	b.start()
	down.start()
	later.start(a)
	for _, m := range []*machine{a, b, down, later} {
		m.wantSetting(name, "24h0m0s", config.FromCluster)
	}
	later.change("POST " + route + "/reset")
	later.wantSetting(name, "3h0m0s", config.FromDefault)
}

func TestABadSettingIsTakenBack(t *testing.T) {
	t.Parallel()
	const name, route = "read_consistency_levels_disallowed", "/v1/cluster-settings/"
	const read = "SELECT * FROM system.local"
	m := newMachine(t, 105).start()
	bad := []string{
		name + "?value=ONE", "read_request_timeout?value=1ns", "range_request_timeout?value=1ns", "write_request_timeout?value=1ns",
	}
	for _, setting := range bad {
		m.change("POST " + route + setting)
	}
	if err := m.start().ask(read); !strings.Contains(fmt.Sprint(err), "Guardrail") {
		t.Errorf("after a restart, a read gives %v", err)
	}
	m.change("POST " + route + name + "/reset")
	if err := m.ask(read); err != nil {
		t.Error(err)
	}

	m.settings.IgnoreClusterSettings = []string{"all"}
	m.start().wantSetting("read_request_timeout", "5s", config.FromDefault)
	m.change("POST " + route + "read_request_timeout/reset")
	m.settings.IgnoreClusterSettings = nil
	m.start().wantSetting("read_request_timeout", "5s", config.FromDefault)
	m.wantSetting("write_request_timeout", "1ns", config.FromCluster)
}

func TestAValueThatANodeCannotUseIsReported(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 106).start()
	values := map[string]string{"of_a_later_release": "1", "cluster_secret_generation": "1", "listen": "0.0.0.0"}
	for name, value := range values {
		entry := &metalog.Entry{Kind: metalog.EntrySetting, Setting: metalog.SettingChange{Name: name, Value: value}}
		if _, _, err := m.log.Propose(t.Context(), entry); err != nil {
			t.Fatal(err)
		}
	}
	m.start().wantSetting("cluster_secret_generation", "0", config.FromDefault)
	var diagnosis doctor.Diagnosis
	if err := m.call("GET /v1/doctor", &diagnosis); err != nil || m.instance.settings.Unused() != len(values) {
		t.Errorf("%v; the node leaves %d values unused", err, m.instance.settings.Unused())
	}
	for name := range values {
		if text := fmt.Sprint(diagnosis); !strings.Contains(text, "does not use the cluster's value of "+name) {
			t.Errorf("the doctor leaves out %s: %s", name, text)
		}
		m.change("POST /v1/cluster-settings/" + name + "/reset")
	}
	if left := m.log.State().Settings.Values; len(left) > 0 {
		t.Errorf("the cluster still has %v", left)
	}
	m.wantRefusal("POST /v1/cluster-settings/log_levl/reset", `did you mean "log_level"`)
	m.wantRefusal("POST /v1/cluster-settings/cache_size?value=1GiB", "needs a restart")
}
