package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
)

// noteSettings names the settings that the cluster had at the backup, and has no longer. A restore changes none: the
// cluster may serve other data too, or have other machines.
func (r *restoring) noteSettings(ctx context.Context) {
	lacking := maps.Clone(r.state.Settings.Values)
	if len(lacking) == 0 {
		return
	}
	live, _ := remote.Get[api.Settings](ctx, r.node, "/v1/settings") // without an answer, the note names all
	for _, s := range live.Settings {
		if s.Cluster != nil && *s.Cluster == lacking[s.Name] {
			delete(lacking, s.Name)
		}
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(lacking)) {
		pairs = append(pairs, name+"="+lacking[name])
	}
	if pairs != nil {
		r.notes = append(r.notes, fmt.Sprintf("A restore changes no settings. At the backup, the cluster had %s. "+
			"To set one again, run nodedb settings NAME=VALUE.", strings.Join(pairs, " ")))
	}
}
