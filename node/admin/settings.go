package admin

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// settingTimeout bounds the wait for the metadata voters, and then that for the other nodes. It is no setting, so that
// a bad value cannot keep itself from being reset.
const settingTimeout = 5 * time.Second

// settingRoutes show and change the settings of this node and of the cluster.
type settingRoutes struct{ api *API }

func (s settingRoutes) routes() []httpapi.Extra {
	value := httpapi.Text("value", "the new value").Required()
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/settings", "settings", "List this node's settings, and where their values come from", "", s.list),
		jsonRoute(http.MethodPost, "/v1/settings/{name}", "changeSetting", "Change a setting of this node until it restarts",
			"It overrides the cluster's value, and requires no other node.", s.setOnNode, value),
		jsonRoute(http.MethodPost, "/v1/settings/{name}/reset", "resetSetting", "Take back a change of a setting of this node", "",
			s.resetOnNode),
		jsonRoute(http.MethodGet, "/v1/cluster-settings", "clusterSettings", "List the settings, with the nodes that differ", "", s.compare),
		jsonRoute(http.MethodPost, "/v1/cluster-settings/{name}", "changeClusterSetting", "Change a setting of all nodes, until it is reset",
			"It overrides their files, variables and flags.", s.setOnCluster, value),
		jsonRoute(http.MethodPost, "/v1/cluster-settings/{name}/reset", "resetClusterSetting", "Remove the cluster's value of a setting",
			"Each node goes back to its own value.", s.resetOnCluster),
	}
}

// describe returns this node's settings, and then those of the cluster that its release does not know.
func (s settingRoutes) describe() (all []api.Setting) {
	now, first, cluster := s.api.Settings.Values(), s.api.Config.Values(), s.api.Log.State().Settings.Values
	keys := config.Keys()
	for _, name := range slices.Sorted(maps.Keys(cluster)) {
		if config.Known(name) != nil {
			keys = append(keys, config.Key{Name: name})
		}
	}
	for _, k := range keys {
		v := now[k.Name]
		one := api.Setting{
			Name: k.Name, Value: v.Text, Source: string(v.Source), Unused: v.Unused, AtStart: first[k.Name], Live: k.Live(), Help: k.Help,
		}
		if text, has := cluster[k.Name]; has {
			one.Cluster = &text
		}
		all = append(all, one)
	}
	return all
}

func settingNamed(all []api.Setting, name string) api.Setting {
	if i := slices.IndexFunc(all, func(s api.Setting) bool { return s.Name == name }); i >= 0 {
		return all[i]
	}
	return api.Setting{Name: name}
}

func (s settingRoutes) list(*http.Request) (api.Settings, error) {
	data, err := filepath.Abs(s.api.Config.Data)
	return api.Settings{Settings: s.describe(), Data: data}, err
}

// compare is list with the nodes that differ.
func (s settingRoutes) compare(r *http.Request) (api.Settings, error) {
	all, err := s.list(r)
	nodes, unheard := s.ofMembers()
	all.Unheard = unheard
	for _, address := range slices.Sorted(maps.Keys(nodes)) {
		for i := range all.Settings {
			one := &all.Settings[i]
			v, has := nodes[address][one.Name]
			want := one.Value
			if one.Cluster != nil {
				want = *one.Cluster
			}
			if has && (v.Unused != "" || v.Text != want) {
				one.Differ = append(one.Differ, api.NodeSetting{Address: address, Value: v.Text, Source: string(v.Source), Unused: v.Unused})
			}
		}
	}
	return all, err
}

// ofMembers returns the settings that nodes may have in common, by the members' addresses.
func (s settingRoutes) ofMembers() (nodes map[string]map[string]config.Value, unheard []string) {
	nodes = map[string]map[string]config.Value{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range s.api.Log.State().Ring.Nodes() {
		asked.Add(1)
		note := func(r peers.Report, err error) {
			defer asked.Done()
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				unheard = append(unheard, m.Address+": "+whyUnheard(err, peers.Timeout))
			case r.Vitals == nil || r.Vitals.Settings == nil:
				unheard = append(unheard, m.Address+": it runs an older release")
			default:
				nodes[m.Address] = r.Vitals.Settings
			}
		}
		switch {
		case m.ID == s.api.Self:
			note(peers.Report{Vitals: s.api.Peers.OwnVitals()}, nil)
		case !s.api.Cluster.Alive(m.ID):
			note(peers.Report{}, errNodeDown)
		default:
			s.api.Peers.FetchVitals(m, note)
		}
	}
	asked.Wait()
	slices.Sort(unheard)
	return nodes, unheard
}

func (s settingRoutes) setOnNode(r *http.Request) (api.Setting, error) {
	name := r.PathValue("name")
	return s.changeOnNode(name, func() error { return s.api.Settings.SetOnNode(name, r.URL.Query().Get("value")) })
}

func (s settingRoutes) resetOnNode(r *http.Request) (api.Setting, error) {
	name := r.PathValue("name")
	return s.changeOnNode(name, func() error { return s.api.Settings.ResetOnNode(name) })
}

func (s settingRoutes) changeOnNode(name string, change func() error) (api.Setting, error) {
	before := s.api.Settings.Values()[name]
	if err := change(); err != nil {
		return api.Setting{}, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	now := settingNamed(s.describe(), name)
	s.api.Logger.Warn("setting changed on this node", "name", name, "from", before.Text, "to", now.Value, "source", now.Source)
	return now, nil
}

func (s settingRoutes) setOnCluster(r *http.Request) (api.ChangedSetting, error) {
	name := r.PathValue("name")
	value, err := s.api.Cluster.Config().ForCluster(name, r.URL.Query().Get("value"))
	if err != nil {
		return api.ChangedSetting{}, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	return s.changeOnCluster(r, metalog.SettingChange{Name: name, Value: value})
}

func (s settingRoutes) resetOnCluster(r *http.Request) (api.ChangedSetting, error) {
	name := r.PathValue("name")
	if _, has := s.api.Log.State().Settings.Values[name]; !has && config.Known(name) != nil {
		return api.ChangedSetting{}, wire.Errorf(wire.CodeInvalid, "%v", config.Known(name))
	}
	return s.changeOnCluster(r, metalog.SettingChange{Name: name, Reset: true})
}

// changeOnCluster has a change decided, waits for the live nodes to apply it, and reports those that differ.
func (s settingRoutes) changeOnCluster(r *http.Request, change metalog.SettingChange) (api.ChangedSetting, error) {
	const locally = "To change one node until it restarts, run nodedb settings --local."
	ctx, cancel := context.WithTimeout(r.Context(), settingTimeout)
	defer cancel()
	st, _, err := s.api.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySetting, Setting: change})
	if errors.Is(err, metalog.ErrInvalid) {
		return api.ChangedSetting{}, wire.Errorf(wire.CodeInvalid, "%s. %s", strings.TrimSuffix(err.Error(), "."), locally)
	}
	if short, ok := errors.AsType[*metalog.NoQuorumError](err); ok && !short.Offered {
		return api.ChangedSetting{}, wire.Errorf(wire.CodeUnavailable, "A setting of the cluster needs a majority of the metadata "+
			"voters (%d of %d), so nothing was changed. Start the nodes that are down; nodedb status lists them. %s",
			short.Voters/2+1, short.Voters, locally)
	}
	if err != nil {
		return api.ChangedSetting{}, wire.Errorf(wire.CodeUnavailable, "A majority of the metadata voters has not confirmed the "+
			"change of %s (%v). It may still take effect when they are back. %s", change.Name, err, locally)
	}
	ctx, cancel = context.WithTimeout(r.Context(), settingTimeout)
	defer cancel()
	s.api.AwaitApplied(ctx, st)
	all, err := s.compare(r)
	return api.ChangedSetting{Setting: settingNamed(all.Settings, change.Name), Unheard: all.Unheard}, err
}
