package admin

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// settleTimeout is how long the heads of change logs are awaited. It is less than commands wait for an answer.
	settleTimeout = 20 * time.Second
	// catchUpTimeout is how long the newest schema is awaited before that.
	catchUpTimeout = 2 * time.Second
	// maxSettling bounds the logs that are awaited at a time.
	maxSettling = 16
)

// logRoutes serve the archive of change logs and their verification. They bypass masks, so they are for superusers.
func (a *API) logRoutes() []httpapi.Extra {
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/logs", "logHeads", "Get the heads of the change logs' hash chains",
			"Used by nodedb backup, nodedb changes digest and nodedb verify.", a.logHeads,
			tablesParameter,
			sequencesParameter,
			httpapi.Text("snapshot", "get this node's heads of the deleted logs in this snapshot")),
		withNumbersInPath(jsonRoute(http.MethodGet, "/v1/logs/{log}/{stream}", "logBatches",
			"Get batches of a change log as they are stored", "Used by nodedb backup and nodedb verify.", a.logBatches,
			httpapi.Text("after", "the head after which the batches start").Required(),
			httpapi.Text("snapshot", "read a deleted log from this snapshot of the node")), "log", "stream"),
		jsonRoute(http.MethodGet, "/v1/replica/{keyspace}/{table}/ranges", "replicaRanges",
			"List the token ranges of this node's replica of a table", "Used by nodedb verify.", a.replicaRanges),
		withRawBody(jsonRoute(http.MethodPost, "/v1/replica/{keyspace}/{table}/rows", "replicaRows",
			"Read this node's replica of a table as it is stored", "Used by nodedb verify. It writes nothing.", a.replicaRows),
			httpapi.JSON(api.RowsRequest{})),
	}
}

// logFailure turns an error of reading a log into an answer.
func logFailure(err error) error {
	if errors.Is(err, changes.ErrLogGone) {
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	return exec.ClientError(err)
}

func (a *API) logHeads(r *http.Request) (answer api.LogHeads, err error) {
	if name := r.URL.Query().Get("snapshot"); name != "" {
		return a.deletedHeads(r.Context(), name)
	}
	ctx, cancel := context.WithTimeout(r.Context(), settleTimeout)
	defer cancel()
	answer.Time = a.Clock.Tentative()
	if logged := a.Cluster.View().Logged(); len(logged) > 0 {
		answer.Time = a.Changes().Now(ctx, logged[0].Log) // this node's own clock may be behind acknowledged writes
		brief, cancel := context.WithTimeout(ctx, catchUpTimeout)
		_ = a.Log.CatchUp(brief) // without a majority of the voters, the schema does not change either
		cancel()
	}
	current := a.Cluster.Catalog()
	tables, err := current.TablesNamed(r.URL.Query()["table"])
	if err != nil {
		return answer, err
	}
	tables = slices.DeleteFunc(current.WithCompanions(tables), func(t *schema.Table) bool { return t.Log == nil })
	answer.Logs = make([]api.LogHead, len(tables))
	var all errgroup.Group
	all.SetLimit(maxSettling)
	for i, t := range tables {
		all.Go(func() error {
			answer.Logs[i] = a.logHead(ctx, t, answer.Time)
			return nil
		})
	}
	_ = all.Wait() // each log has its own error
	if httpapi.IsOn(r, "sequences") {
		answer.Sequences = a.sequencePositions(ctx, current, tables)
	}
	a.describeLogs(&answer, a.Log.State())
	return answer, nil
}

// describeLogs fills in the cluster and the schema that some heads belong to.
func (a *API) describeLogs(answer *api.LogHeads, st *metalog.State) {
	answer.Encrypted = a.Config.EncryptionKeyFile != "" || a.Config.EncryptionKeyCommand != ""
	answer.Cluster, answer.ClusterID = st.Name, hex.EncodeToString(st.ClusterID[:])
	// It has the roles, because a table that is newer than the backup has an owner.
	answer.Catalog = schema.EndedTokens.RemovedFrom(st.Catalog).Append(nil)
}

func (a *API) logHead(ctx context.Context, t *schema.Table, at int64) api.LogHead {
	answer := api.LogHead{Storage: uint32(t.Log.Storage), Heads: []string{}}
	heads, err := a.Changes().Heads(ctx, t.Log, at)
	if err != nil {
		answer.Error = fmt.Sprintf("the change log of %s does not advance, which requires a quorum for each of its ranges: %v",
			t.FullName(), err)
		return answer
	}
	for _, h := range heads {
		answer.Heads = append(answer.Heads, h.String())
	}
	return answer
}

func (a *API) logBatches(r *http.Request) (answer api.LogBatches, err error) {
	log, badLog := strconv.ParseUint(r.PathValue("log"), 10, 32)
	index, badIndex := strconv.Atoi(r.PathValue("stream"))
	after, badAfter := changes.ParseLink(r.URL.Query().Get("after"))
	if err := errors.Join(badLog, badIndex, badAfter); err != nil {
		return answer, wire.Errorf(wire.CodeInvalid, "expected a log, a stream and a head as GET /v1/logs lists them: %v", err)
	}
	var page changes.StoredPage
	stream := outbox.Stream{Log: row.StorageID(log), Index: index}
	if name := r.URL.Query().Get("snapshot"); name != "" {
		page, err = a.deletedBatches(r.Context(), name, stream, after.Last)
	} else if page, err = a.Changes().Stored(r.Context(), stream, after.Last); err != nil {
		err = logFailure(err)
	}
	if err != nil {
		return answer, err
	}
	answer = api.LogBatches{Batches: []api.LogBatch{}, Trimmed: page.Trimmed.Time}
	for i, b := range page.Batches {
		answer.Batches = append(answer.Batches, api.LogBatch{Key: changes.Link{Last: page.Keys[i]}.String(), Bytes: b})
	}
	return answer, nil
}

// ownRanges returns a table, and the ranges of it that this node has completely.
func (a *API) ownRanges(r *http.Request) (t *schema.Table, ranges []vnodes.Range, err error) {
	view := a.Cluster.View()
	t, ok := view.Catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return nil, nil, errNoTable(view.Catalog, r)
	}
	if a.Snapshots.Incomplete(t.Storage) {
		return nil, nil, wire.Errorf(wire.CodeBootstrapping, "this node's rows of %s are being rebuilt", t.FullName())
	}
	place, _, _ := view.PlacementOf(t)
	for _, rr := range place.Ranges() {
		if vnodes.Includes(rr.Replicas.Old, a.Self) {
			ranges = vnodes.AppendRange(ranges, rr.Range)
		}
	}
	return t, ranges, nil
}

func (a *API) replicaRanges(r *http.Request) (answer api.OwnedRanges, err error) {
	_, ranges, err := a.ownRanges(r)
	answer.Ranges = []api.KeyRange{}
	for _, span := range ranges {
		answer.Ranges = append(answer.Ranges, api.KeyRangeOf(span))
	}
	return answer, err
}

func (a *API) replicaRows(r *http.Request) (answer api.ReplicaRows, err error) {
	var ask api.RowsRequest
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxRowsRequest)).Decode(&ask); err != nil {
		return answer, wire.Errorf(wire.CodeInvalid, "invalid request for a replica's rows: %v", err)
	}
	spec, err := ask.Spec(a.Clock.Seconds())
	if err != nil {
		return answer, wire.Errorf(wire.CodeInvalid, "invalid request for a replica's rows: %v", err)
	}
	if err := a.checkOwned(r, &spec); err != nil {
		return answer, err
	}
	if answer.Page, err = a.Store.Read(r.Context(), &spec, nil); err != nil {
		return answer, err
	}
	return answer, a.checkOwned(r, &spec) // a range that has moved meanwhile may have lost rows
}

// maxRowsRequest bounds an api.RowsRequest, which has a key.
const maxRowsRequest = 1 << 20

func (a *API) checkOwned(r *http.Request, spec *storeapi.ReadSpec) error {
	t, ranges, err := a.ownRanges(r)
	switch {
	case err != nil:
		return err
	case t.Storage != spec.Storage:
		return wire.Errorf(wire.CodeInvalid, "%s was truncated meanwhile", t.FullName())
	case !slices.ContainsFunc(ranges, func(own vnodes.Range) bool { return own.Covers(spec.Range) }):
		return wire.Errorf(wire.CodeInvalid, "a range of %s has moved to another node meanwhile", t.FullName())
	}
	return nil
}
