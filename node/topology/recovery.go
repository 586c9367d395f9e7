package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
)

// Recovery is what giving up the nodes that don't answer comes to.
type Recovery struct {
	Survivors []string       `json:"survivors" nullable:"false" doc:"addresses of the nodes that answer"`
	Lost      []string       `json:"lost" nullable:"false" doc:"addresses of those that don't, which would never be admitted again"`
	Keyspaces []LostKeyspace `json:"keyspaces" nullable:"false" doc:"those of which the lost nodes hold ranges"`
	Done      bool           `json:"done" doc:"it was carried out"`
}

// LostKeyspace is what of a keyspace goes with the nodes that are given up.
type LostKeyspace = httpapi.LostKeyspace

// recovery answers /v1/recovery: GET plans, POST carries out.
func (n *Node) recovery(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
	defer cancel()
	plan, err := n.log.PlanRecovery(ctx)
	if err == nil && r.Method == http.MethodPost {
		if lost := strconv.Itoa(len(plan.Lost)); r.URL.Query().Get("lost") != lost {
			err = fmt.Errorf("%w: %s nodes don't answer now: look at the plan again", metalog.ErrInvalid, lost)
		} else {
			err = n.log.Recover(ctx, plan)
		}
	}
	switch {
	case errors.Is(err, metalog.ErrInvalid), errors.Is(err, metalog.ErrQuorate):
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", err))
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		out := recoveryOf(plan)
		out.Done = r.Method == http.MethodPost
		httpapi.Reply(w, out)
	}
}

func recoveryOf(plan *metalog.Recovery) *Recovery {
	out := &Recovery{Survivors: []string{}, Lost: []string{}, Keyspaces: []LostKeyspace{}}
	lost := map[vnodes.HostID]bool{}
	for i := range plan.Survivors {
		out.Survivors = append(out.Survivors, plan.Survivors[i].Address)
	}
	for i := range plan.Lost {
		out.Lost = append(out.Lost, plan.Lost[i].Address)
		lost[plan.Lost[i].ID] = true
	}
	out.Keyspaces = append(out.Keyspaces, lostKeyspaces(plan.Next, lost)...)
	return out
}

// lostKeyspaces returns the keyspaces of which some members are old replicas.
func lostKeyspaces(st *metalog.State, lost map[vnodes.HostID]bool) (list []LostKeyspace) {
	catalog := st.Catalog
	for _, name := range slices.Sorted(maps.Keys(catalog.Keyspaces)) {
		k := LostKeyspace{Name: name}
		for _, rr := range st.Ring.Place(catalog.Keyspaces[name].Replication).Ranges() {
			share := width(rr.Range)
			gone := 0
			for _, m := range rr.Replicas.Old {
				if lost[m.ID] {
					gone++
				}
			}
			switch {
			case gone == 0:
			case gone == len(rr.Replicas.Old):
				k.Gone += share
			default:
				k.Reduced += share
			}
		}
		if k.Gone+k.Reduced > 0 {
			list = append(list, k)
		}
	}
	return list
}

// PrintRecovery says what a recovery gives up, or gave up.
func PrintRecovery(w io.Writer, r *Recovery) {
	verb := "would go on with"
	if r.Done {
		verb = "goes on with"
	}
	_, _ = fmt.Fprintf(w, "The cluster %s %s.\nGiven up for good: %s. Their host ids are never admitted again; whatever only they had is lost,\nchanges of schema and ring among it.\n",
		verb, strings.Join(r.Survivors, ", "), strings.Join(r.Lost, ", "))
	for _, k := range r.Keyspaces {
		_, _ = fmt.Fprintf(w, "  keyspace %s: no copy left of %.1f%%, fewer copies of %.1f%%, which other nodes copy again\n", k.Name, 100*k.Gone, 100*k.Reduced)
	}
}
