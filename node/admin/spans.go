package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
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
	// spanAttempts bounds how often moves are proposed, if other changes of the ring come first.
	spanAttempts = 5
	// splitWait is how long a split waits for its moves, which takes a few seconds in an empty table.
	splitWait = 20 * time.Second
)

// moveSpan answers POST /v1/spans/{keyspace}/{table}/move.
func (a *API) moveSpan(r *http.Request) (*api.RingPlan, error) {
	query := r.URL.Query()
	ends, err := parseTokens(query.Get("after") + "," + query.Get("through"))
	if err != nil || len(ends) != 2 || ends[0] >= ends[1] {
		return nil, wire.Errorf(wire.CodeInvalid, "after and through must be tokens, and after must be the smaller one")
	}
	members := a.Log.State().Members
	i := slices.IndexFunc(members, func(m metalog.Member) bool {
		return m.Address == query.Get("to") && m.State == vnodes.StateNormal && len(m.Tokens) > 0
	})
	if i < 0 {
		return nil, wire.Errorf(wire.CodeInvalid, "to must be the address of a node that owns tokens, not %q", query.Get("to"))
	}
	err = a.proposeSpans(r, []schema.SpanMove{{Start: ends[0], End: ends[1], To: members[i].Tokens[0]}})
	return a.Topology.Plan(), err
}

// splitSpans answers POST /v1/spans/{keyspace}/{table}/split.
func (a *API) splitSpans(r *http.Request) (*api.RingPlan, error) {
	cuts, err := parseTokens(r.URL.Query().Get("at"))
	if err != nil || len(cuts) > schema.MaxSpans {
		return nil, wire.Errorf(wire.CodeInvalid, "at must be a list of at most %d tokens, with commas between them", schema.MaxSpans)
	}
	cuts = append(cuts, vnodes.MinToken, vnodes.MaxToken)
	slices.Sort(cuts)
	cuts = slices.Compact(cuts)
	var moves []schema.SpanMove
	at := vnodes.PartitionToken([]byte(r.URL.Path))
	for i, end := range cuts[1:] {
		moves = append(moves, schema.SpanMove{Start: cuts[i], End: end, To: at})
		at += vnodes.Token(math.MaxUint64 / uint64(len(cuts)-1))
	}
	if err := a.proposeSpans(r, moves); err != nil {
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

func parseTokens(list string) (tokens []vnodes.Token, err error) {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, vnodes.Token(n))
	}
	return tokens, nil
}

// proposeSpans begins moves in the table that a request names.
func (a *API) proposeSpans(r *http.Request, moves []schema.SpanMove) (err error) {
	ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
	defer cancel()
	name := r.PathValue("keyspace") + "." + r.PathValue("table")
	for range spanAttempts {
		if err := a.Log.CatchUp(ctx); err != nil {
			return err
		}
		st := a.Log.State()
		t, ok := st.Catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
		if !ok {
			return fmt.Errorf("%s: %w", name, schema.ErrNoTable)
		}
		if t.Ordered == nil {
			return wire.Errorf(wire.CodeInvalid, "%s is not an ordered table, so it has no spans", name)
		}
		_, _, err = a.Log.Propose(ctx, metalog.SpanEntry(t, schema.SpanChange{Ring: st.RingEpoch, Moves: moves}))
		if errors.Is(err, schema.ErrInvalid) {
			return wire.Errorf(wire.CodeInvalid, "%v", err)
		}
		if !errors.Is(err, metalog.ErrInvalid) {
			break
		}
	}
	return err
}
