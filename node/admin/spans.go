package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// maxSplitRequest bounds an api.SplitRequest.
	maxSplitRequest = schema.MaxSpans * (2*vnodes.MaxSpanKey + 32)
	// splitWait is how long a split waits for its moves, which takes a few seconds in an empty table.
	splitWait = 20 * time.Second
)

// moveSpan answers POST /v1/spans/{keyspace}/{table}/move.
func (a *API) moveSpan(r *http.Request) (*api.RingPlan, error) {
	query := r.URL.Query()
	span, err := api.KeyRange{After: query.Get("after"), Through: query.Get("through")}.Parse()
	if err != nil {
		return nil, wire.Errorf(wire.CodeInvalid, "invalid after and through: %v", err)
	}
	members := a.Log.State().Members
	i := slices.IndexFunc(members, func(m metalog.Member) bool {
		return m.Address == query.Get("to") && m.State == vnodes.StateNormal && len(m.Tokens) > 0
	})
	if i < 0 {
		return nil, wire.Errorf(wire.CodeInvalid, "to must be the address of a node that owns tokens, not %q", query.Get("to"))
	}
	err = a.proposeSpans(r, schema.SpanChange{Moves: []schema.SpanMove{{Range: span, To: members[i].Tokens[0]}}})
	return a.Topology.Plan(), err
}

// splitSpans answers POST /v1/spans/{keyspace}/{table}/split.
func (a *API) splitSpans(r *http.Request) (*api.RingPlan, error) {
	cuts, err := cutsOf(r)
	if err != nil {
		return nil, wire.Errorf(wire.CodeInvalid, "invalid at: %v", err)
	}
	if err := a.proposeSpans(r, schema.SpanChange{Split: cuts}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), splitWait)
	defer cancel()
	for a.Log.State().Catalog.SpansMoving() {
		if clock.Sleep(ctx, splitWait/200) != nil {
			break // the answer shows what still moves
		}
	}
	return a.Topology.Plan(), nil
}

// cutsOf reads the boundaries of a split, from the query and from the body.
func cutsOf(r *http.Request) (cuts []vnodes.Boundary, err error) {
	var ask api.SplitRequest
	err = json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxSplitRequest)).Decode(&ask)
	if query := r.URL.Query(); query.Has("at") && (err == nil || errors.Is(err, io.EOF)) {
		ask.At, err = append(ask.At, strings.Split(query.Get("at"), ",")...), nil
	}
	if err != nil {
		return nil, fmt.Errorf("expected it in the query or in a JSON body: %w", err)
	}
	if len(ask.At) == 0 || len(ask.At) > schema.MaxSpans {
		return nil, fmt.Errorf("it must list between 1 and %d places", schema.MaxSpans)
	}
	cuts = make([]vnodes.Boundary, len(ask.At))
	for i := 0; i < len(cuts) && err == nil; i++ {
		cuts[i], err = vnodes.ParseBoundary(ask.At[i])
	}
	return cuts, err
}

// mayReadKeys reports whether a role may learn at which keys a table's spans end. Without logins, the role is "".
func mayReadKeys(catalog *schema.Catalog, role string, t *schema.Table) bool {
	access, resource := catalog.Roles.Access(role), schema.TableResource(t.Keyspace, t.Name)
	return role == "" || access != nil && access.May(schema.MaySelect, resource) && (!t.Masked() || access.May(schema.MayUnmask, resource))
}

// withoutKeys removes the ends of spans from a plan, for the tables whose keys a role may not read.
func (a *API) withoutKeys(plan *api.RingPlan, role string) *api.RingPlan {
	catalog, readable := a.Cluster.Catalog(), map[string]bool{}
	for _, t := range catalog.OrderedTables() {
		readable[t.Keyspace+"."+t.Name] = mayReadKeys(catalog, role, t)
	}
	for _, table := range plan.Ordered {
		for i := 0; i < len(table.Spans) && !readable[table.Table]; i++ {
			span := &table.Spans[i]
			span.After, span.Through, span.From = "", "", ""
		}
	}
	return plan
}

// proposeSpans begins moves in the table that a request names.
func (a *API) proposeSpans(r *http.Request, change schema.SpanChange) error {
	ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
	defer cancel()
	if err := a.Log.CatchUp(ctx); err != nil {
		return err
	}
	t, ok := a.Log.State().Catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return errNoTable(a.Log.State().Catalog, r)
	}
	if t.Ordered == nil {
		return wire.Errorf(wire.CodeInvalid, "%s is not an ordered table, so it has no spans", t.FullName())
	}
	_, _, err := a.Log.Propose(ctx, metalog.SpanEntry(t, change))
	if errors.Is(err, schema.ErrInvalid) {
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	return err
}
