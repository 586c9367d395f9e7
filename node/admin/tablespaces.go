package admin

import (
	"net/http"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// tablespaces answers /v1/tablespaces.
func (a *API) tablespaces(*http.Request) (api.Tablespaces, error) {
	all := api.Tablespaces{Tablespaces: []api.Tablespace{}, Unheard: []string{}}
	catalog := a.Log.State().Catalog
	placed := doctor.PlacedTables(catalog)
	for _, tables := range placed {
		all.FullNames.Add(catalog, tables...)
	}
	for _, m := range a.examine(a.Status()) {
		if m.Vitals == nil {
			all.Unheard = append(all.Unheard, m.Address)
			continue
		}
		for _, u := range m.Vitals.Tablespaces {
			all.Tablespaces = append(all.Tablespaces, api.Tablespace{
				Node: m.Address, Name: u.Name, Directory: u.Dir, State: tablespaceState(&u), Error: u.Error,
				Bytes: u.Bytes, WaitingBytes: u.Waiting, FreeBytes: u.Free, Tables: append([]string{}, placed[u.Name]...),
			})
		}
		for _, name := range m.Vitals.LackedTablespaces(placed) {
			all.Tablespaces = append(all.Tablespaces, api.Tablespace{Node: m.Address, Name: name, State: "missing", Tables: placed[name]})
		}
	}
	return all, nil
}

func tablespaceState(u *storeapi.TablespaceUsage) string {
	switch {
	case u.Full:
		return "full"
	case u.Error != "":
		return "failing"
	case u.Waiting > 0:
		return "moving"
	}
	return "ok"
}
