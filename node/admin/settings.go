package admin

import (
	"net/http"
	"path/filepath"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
)

func (a *API) describeSettings() (all []api.Setting) {
	now, first := a.Cluster.Config().Values(), a.Config.Values()
	for _, k := range config.Keys() {
		all = append(all, api.Setting{Name: k.Name, Value: now[k.Name], AtStart: first[k.Name], Live: k.Live(), Help: k.Help})
	}
	return all
}

func (a *API) listSettings(*http.Request) (api.Settings, error) {
	data, err := filepath.Abs(a.Config.Data)
	return api.Settings{Settings: a.describeSettings(), Data: data}, err
}

// changeSetting answers POST /v1/settings/NAME?value=TEXT.
func (a *API) changeSetting(r *http.Request) (api.Setting, error) {
	name, query := r.PathValue("name"), r.URL.Query()
	if name == "log_level" && a.LogLevel == nil {
		return api.Setting{}, wire.Errorf(wire.CodeInvalid,
			"log_level cannot be changed: the program that embeds this node controls logging")
	}
	a.tuning.Lock()
	defer a.tuning.Unlock()
	next, err := a.Cluster.Config().Changed(name, query.Get("value"))
	if err != nil {
		return api.Setting{}, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	a.Logger.Warn("setting changed until the next restart",
		"name", name, "from", a.Cluster.Config().Values()[name], "to", next.Values()[name])
	a.Tune(next)
	all := a.describeSettings()
	return all[slices.IndexFunc(all, func(s api.Setting) bool { return s.Name == name })], nil
}
