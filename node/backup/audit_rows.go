package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// So many suspects, or bytes of them, are collected before they are judged again.
var (
	maxSuspects     = sizes.Vary("backup.maxSuspects", 2*maxFindings, 8)
	maxSuspectBytes = sizes.Vary("backup.maxSuspectBytes", 32<<20, 1<<10)
)

// recheckPauses are the pauses before a row that still differs is read again. A replica that is only behind gets all
// of them, which is longer than a coordinator waits before it stores a hint. Any other difference gets the first.
var recheckPauses = []time.Duration{0, 500 * time.Millisecond, 1500 * time.Millisecond}

func (a *auditing) compareReplicas(ctx context.Context) error {
	ring, err := remote.Get[api.Status](ctx, a.node, "/v1/ring")
	if err != nil {
		return err
	}
	var older int64
	for _, m := range ring.Nodes {
		r := &replicaAudit{auditing: a, replica: a.node.Member(&ring, &m), hostID: m.HostID}
		if m.State == "down" || m.State == "removing" {
			a.unchecked("the rows on %s were not compared, because it is %s", m.Address, m.State)
			continue
		}
		err := r.run(ctx)
		if errors.Is(err, errTooManyFindings) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			a.unchecked("not all rows on %s were compared: %v", m.Address, err)
		}
		if r.behind > 0 {
			a.unchecked("%s lacks logged writes to %s rows, and hints for it are waiting. Run the command again when they are delivered",
				m.Address, humanize.Comma(r.behind))
		}
		older += r.older
	}
	if older > 0 {
		since := slices.MaxFunc(a.streams, func(a, b auditedStream) int { return cmp.Compare(a.since, b.since) }).since
		a.unchecked("the log reaches back only to %s, and %s rows, counting every replica, have older values, which were not checked. "+
			"Older rows that were removed are not noticed either. Pass --archive with a backup of the table",
			timeText(since), humanize.Comma(older))
	} else if slices.ContainsFunc(a.streams, func(s auditedStream) bool { return s.since != 0 }) {
		a.unchecked("the log does not reach back to the table's beginning, so older rows that were removed are not noticed. " +
			"Pass --archive with a backup of the table")
	}
	return nil
}

// replicaAudit compares one node's own rows with the expected ones.
type replicaAudit struct {
	*auditing
	replica remote.Node
	hostID  string

	suspects     []*suspect
	suspectBytes int
	older        int64          // rows with values from before the log
	behind       int64          // rows whose difference the waiting hints may explain
	owned        []vnodes.Range // that were scanned so far
}

func (r *replicaAudit) path() string {
	return "/v1/replica/" + url.PathEscape(r.table.Keyspace) + "/" + url.PathEscape(r.table.Name)
}

// pages is the pageSource of the replica.
func (r *replicaAudit) pages(ctx context.Context, span vnodes.Range, after *row.Position, oneRow bool) ([]byte, error) {
	ask := api.RowsRequest{Storage: uint32(r.table.Storage), Range: api.KeyRangeOf(span), OneRow: oneRow}
	if after != nil {
		ask.After = after.Append(nil)
	}
	body, _ := json.Marshal(ask) // numbers and bytes
	var answer api.ReplicaRows
	if err := callPatiently(ctx, r.replica, http.MethodPost, r.path()+"/rows", body, &answer); err != nil {
		return nil, err
	}
	return answer.Page, errors.Join(row.CheckPage(answer.Page), r.meter.pass(ctx, len(answer.Page)))
}

func (r *replicaAudit) run(ctx context.Context) error {
	owned, err := remote.Get[api.OwnedRanges](ctx, r.replica, r.path()+"/ranges")
	if err != nil || len(owned.Ranges) == 0 {
		return err
	}
	r.meter.begin(r.table.FullName()+", rows on "+r.replica.Host, 0)
	for _, bounds := range owned.Ranges {
		span, err := bounds.Parse()
		if err != nil {
			return err
		}
		r.owned = append(r.owned, span)
		// A recheck changes the expected rows, so both scans begin anew after it.
		for passed, more := (*row.PrimaryKey)(nil), true; more; more = passed != nil {
			if passed, err = r.scan(ctx, span, passed); err == nil && passed != nil {
				err = r.recheck(ctx)
			}
			if err != nil {
				return err
			}
		}
	}
	if err = r.recheck(ctx); err == nil {
		r.result.Replicas++
	}
	return err
}

// around returns the part of the replica's ranges that has a row and its token.
func (r *replicaAudit) around(k *row.PrimaryKey) vnodes.Range {
	part := vnodes.Range{Start: k.Token - 1, End: k.Token}
	for _, span := range r.owned {
		if span.Holds(k.Token, k.Key) {
			part, _ = part.Overlap(span)
		}
	}
	return part
}

// scan compares the rows of a range after one, or from its start. It returns the last row if it has stopped because
// there are enough suspects, and nil at the end of the range.
func (r *replicaAudit) scan(ctx context.Context, span vnodes.Range, passed *row.PrimaryKey) (*row.PrimaryKey, error) {
	wanted, stored := scanAfter(r.expected.pages(allWrites), span, passed), scanAfter(r.pages, span, passed)
	for rules := r.rules(); ; {
		next, errWanted := wanted.peek(ctx)
		other, errStored := stored.peek(ctx)
		if err := errors.Join(errWanted, errStored); err != nil || next == nil && other == nil {
			return nil, err
		}
		if next == nil || other != nil && other.Compare(&next.PrimaryKey) < 0 {
			next = other
		}
		s := suspect{PrimaryKey: next.PrimaryKey, expected: wanted.take(&next.PrimaryKey), observed: stored.take(&next.PrimaryKey)}
		if s.observed != nil {
			r.result.Rows++
		}
		if bytes.Equal(s.expected, s.observed) || r.clears(&s, rules) {
			continue
		}
		r.suspects = append(r.suspects, s.clone())
		r.suspectBytes += len(s.Key) + len(s.Clustering) + len(s.expected) + len(s.observed)
		if len(r.suspects) >= maxSuspects || r.suspectBytes >= maxSuspectBytes {
			return &r.suspects[len(r.suspects)-1].PrimaryKey, nil
		}
	}
}

// rules leave out the values that are about to expire, because a replica may have purged them when it is read.
func (a *auditing) rules() *cellRules {
	return &cellRules{hidden: a.table.Unreadable(), loose: a.table.LooseKeys(), now: (a.now + schema.ClockMargin.Microseconds()) / 1e6}
}

// clears judges a row, and reports whether nothing is wrong with it.
func (r *replicaAudit) clears(s *suspect, rules *cellRules) bool {
	s.judge(rules, r.streams[r.table.Log.StreamOf(s.Token)].since)
	if len(s.differences) == 0 && s.older {
		r.older++
	}
	return len(s.differences) == 0
}

// recheck clears the suspects that writes explain which were under way, and reports the others.
func (r *replicaAudit) recheck(ctx context.Context) error {
	open := r.suspects
	r.suspects, r.suspectBytes = nil, 0
	var final []*suspect
	for round := 0; len(open) > 0; round++ {
		if err := r.explain(ctx, open); err != nil {
			return err
		}
		rules := r.rules()
		open = slices.DeleteFunc(open, func(s *suspect) bool {
			cleared := r.clears(s, rules)
			if !cleared && (round == len(recheckPauses) || round > 0 && !s.mayBeBehind()) {
				final = append(final, s)
				return true
			}
			return cleared
		})
		if len(open) == 0 {
			break
		}
		err := clock.Sleep(ctx, recheckPauses[round])
		for i := 0; i < len(open) && err == nil; i++ {
			open[i].observed, err = readRow(ctx, r.pages, r.around(&open[i].PrimaryKey), &open[i].PrimaryKey)
		}
		if err != nil {
			return err
		}
	}
	return r.reportRows(ctx, final)
}

// explain shows the suspects all changes that their replica can have had when it was read.
func (r *replicaAudit) explain(ctx context.Context, open []*suspect) error {
	byPartition, rules := map[string][]*suspect{}, r.rules()
	for _, s := range open {
		byPartition[string(s.Key)] = append(byPartition[string(s.Key)], s)
	}
	err := r.catchUp(ctx, func(m *row.Mutation) (err error) {
		for _, s := range byPartition[string(m.Key)] {
			err = errors.Join(err, s.noteChange(m, rules))
		}
		return err
	})
	for i := 0; i < len(open) && err == nil; i++ {
		var backdated row.View
		backdated, err = readRow(ctx, r.expected.pages(backdatedWrites), r.around(&open[i].PrimaryKey), &open[i].PrimaryKey)
		open[i].noteWritten(backdated)
	}
	return err
}

func (r *replicaAudit) reportRows(ctx context.Context, suspects []*suspect) error {
	if len(suspects) == 0 {
		return nil
	}
	ring, err := remote.Get[api.Status](ctx, r.node, "/v1/ring")
	if err != nil {
		return err
	}
	hinted := false
	for _, m := range ring.Nodes {
		hinted = hinted || m.HostID == r.hostID && m.PendingHints > 0
	}
	for _, s := range suspects {
		if hinted && s.mayBeBehind() {
			r.behind++
			continue
		}
		for _, kind := range []string{rowChanged, rowRemoved, rowUnexplained} {
			if f, ok := r.finding(s, kind); ok {
				if err := r.found(f); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// finding describes a row's differences of one kind, if it has any.
func (r *replicaAudit) finding(s *suspect, kind string) (f Finding, ok bool) {
	f = Finding{Kind: kind, Node: r.replica.Host}
	for _, d := range s.differences {
		if d.kind != kind {
			continue
		}
		ok = true
		name := fmt.Sprint("column number ", d.column)
		if c, known := r.table.ColumnByID(d.column); known {
			name = types.QuoteName(c.Name)
		}
		if d.column != row.Marker && !slices.Contains(f.Columns, name) {
			f.Columns = append(f.Columns, name)
		}
	}
	if ok {
		f.Key = keyText(r.table, &s.PrimaryKey)
	}
	return f, ok
}

// keyText writes a row's key as the condition of a WHERE clause.
func keyText(t *schema.Table, k *row.PrimaryKey) string {
	values, err := t.SplitPartitionKey(nil, k.Key)
	if err == nil && !k.Static {
		var clustering [][]byte
		clustering, err = t.SplitClustering(nil, k.Clustering)
		values = append(values, clustering...)
	}
	if err != nil {
		return fmt.Sprintf("(an invalid key, stored as %x %x)", k.Key, k.Clustering)
	}
	var conditions []string
	for i, value := range values {
		c := t.Columns[i]
		conditions = append(conditions, types.QuoteName(c.Name)+" = "+string(c.Type.AppendLiteral(nil, value)))
	}
	return strings.Join(conditions, " AND ")
}
