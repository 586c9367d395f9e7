package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

// Care names the tables that a copy of cells and timestamps may not get right, for one reason.
type Care struct {
	Reason string   `json:"reason"`
	Tables []string `json:"tables"`
	Advice string   `json:"advice"`
}

// String is the line for people.
func (c Care) String() string {
	return fmt.Sprintf("needs care (%s): %s: %s", c.Reason, strings.Join(c.Tables, ", "), c.Advice)
}

const (
	paxosSample  = 5000 // rows of system.paxos
	correctLater = " With dual writes, run --verify --correct before you switch the reads"
)

// tableTraits is what the source reveals about a table's use.
type tableTraits struct {
	*cells.Table
	lwt, masked, hiddenTimes, hiddenMarkers bool
}

var careRules = []struct {
	reason  string
	applies func(tableTraits) bool
	advice  string
}{
	{"counters", func(t tableTraits) bool { return t.Counter },
		"an increment has no timestamp, and a retry may count twice in one cluster. A counter that never pauses " +
			"cannot be compared." + correctLater},
	{"lists", func(t tableTraits) bool { return t.HasLists() },
		"appends and changes by index depend on the elements that a cluster already has." + correctLater},
	{"lwt", func(t tableTraits) bool { return t.lwt || t.Transactional },
		"each cluster decides a lightweight transaction by itself, so it may apply in only one." + correctLater},
	{"collections", func(t tableTraits) bool { return t.hiddenTimes },
		"the source does not report the write time and TTL of some columns, so --hidden-ttl decides when they " +
			"expire. A snapshot has both"},
	{"key_only", func(t tableTraits) bool { return t.hiddenMarkers && len(t.Columns) == len(t.Key(true)) },
		"the source does not report the TTL of rows without values, so they may expire later here, or never. " +
			"A snapshot has their TTL"},
	{"masks", func(t tableTraits) bool { return t.masked },
		"--source-user requires the permission UNMASK, or the masked values are copied"},
}

// announceCare says which tables need care, before the first row is copied.
func (m *migration) announceCare(ctx context.Context) error {
	if m.o.Announce == nil || m.passes > 0 {
		return nil
	}
	err := m.findCare(ctx)
	for _, care := range m.summary.Care {
		if m.o.Follow && !m.o.DualWrites { // Scripts stop such an import at its first line, which follows a whole pass.
			m.note("%s", care)
			continue
		}
		m.o.Announce(care.String())
	}
	if m.o.DualWrites {
		m.o.Announce(invisibleWrites)
	}
	return err
}

// findCare sets Summary.Care.
func (m *migration) findCare(ctx context.Context) error {
	m.summary.Care = nil
	var all []tableTraits
	paxos := m.tablesWithPaxos(ctx)
	for _, k := range m.keyspaces {
		masks, err := readMasks(ctx, m.from, k.name)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrSource, err)
		}
		for _, t := range k.tables {
			reader, err := cells.NewReader(ctx, m.from, t)
			var markers []string
			if err == nil {
				markers, err = cells.MarkerSelectors(ctx, m.from, t)
			}
			if err != nil {
				return fmt.Errorf("%w: %s: %w", ErrSource, t, err)
			}
			all = append(all, tableTraits{
				Table: t, lwt: paxos[string(t.ID)], hiddenTimes: reader.HidesAny(), hiddenMarkers: markers == nil,
				masked: slices.ContainsFunc(masks, func(one mask) bool { return one.table == t.Name }),
			})
		}
	}
	for _, rule := range careRules {
		care := Care{Reason: rule.reason, Advice: rule.advice}
		for _, t := range all {
			if rule.applies(t) {
				care.Tables = append(care.Tables, t.String())
			}
		}
		if care.Tables != nil {
			m.summary.Care = append(m.summary.Care, care)
		}
	}
	return nil
}

// tablesWithPaxos returns the ids of the tables in a sample of one node's recent lightweight transactions. It is only
// a hint: a source may lack system.paxos, or not show it to this role.
func (m *migration) tablesWithPaxos(ctx context.Context) map[string]bool {
	ids := map[string]bool{}
	res, err := m.from.TryPage(ctx, &session.Statement{CQL: "SELECT cf_id FROM system.paxos"},
		wire.Params{PageSize: paxosSample, Consistency: uint16(consistency.One)})
	for err == nil && res.Next() {
		ids[string(res.Row()[0])] = true
	}
	return ids
}

// adaptReader makes up for what the source's scans may not show.
func (m *migration) adaptReader(ctx context.Context, t *source) error {
	hidden, err := m.hiddenColumnsOf(ctx, t.Table, t.want)
	if err == nil {
		err = hidden.refusal() // of a table that is new to Options.Follow
	}
	if err != nil {
		return err
	}
	hidden.report(hidden.names)
	t.want.Adjust = func(r *cells.Row) {
		m.clampRow(t.Table, r)
		hidden.guess(r)
		t.writer.Adopt(r)
	}
	t.want.Complete = func(ctx context.Context, rows []cells.Row) error {
		return m.setKeyTTLs(ctx, t, hidden.defaultTTL, rows)
	}
	m.recheckAtQuorum(t)
	return nil
}

// setKeyTTLs gives the rows whose TTL the source hides the table's default TTL, or a longer one if they outlive that.
func (m *migration) setKeyTTLs(ctx context.Context, t *source, ttl int64, rows []cells.Row) error {
	const hidden = "%s: the source does not report the TTL of rows that have only a primary key, so they %s. " +
		"An import of a snapshot keeps their exact TTL"
	var tasks []func(context.Context) error
	for i := range rows {
		r := &rows[i]
		if !t.HidesExpiry(r) {
			continue
		}
		if ttl == 0 {
			m.note(hidden, t, "never expire here")
			break
		}
		tasks = append(tasks, func(ctx context.Context) error {
			end, known, err := t.want.KeyExpiry(ctx, r, ttl)
			if err != nil && !refusedWith(err, wire.CodeInvalid) { // A guardrail may forbid the read.
				return err
			}
			if err != nil || !known {
				m.note(hidden, t, "may never expire here, despite default_time_to_live")
				return nil
			}
			r.Marker = m.o.keyMarker(end)
			m.note(hidden, t, fmt.Sprintf("expire about %d s after they are last copied (default_time_to_live), unless "+
				"they live longer in the source", ttl))
			return nil
		})
	}
	return inParallel(ctx, writers, tasks)
}

// keyMarker returns the marker of a row that has expired by a second, or that never expires if that is 0. The second is
// only a bound, so it is not compared. A plain copy renews it, because the source's row may have been written again.
func (o *Options) keyMarker(end int64) cells.Marker {
	known := end == 0 || !o.Verify && !o.DualWrites
	return cells.Marker{Known: known, There: known, Untimed: true, End: end}
}

// recheckAtQuorum keeps a stale replica from causing a deletion, whose tombstone would hide the value from all later
// imports. Every deletion follows a read by key. A first import deletes nothing, and so works without a quorum.
func (m *migration) recheckAtQuorum(t *source) {
	level := consistency.Level(m.o.From.Consistency)
	weak := []consistency.Level{consistency.One, consistency.LocalOne, consistency.Two, consistency.Three}
	if !slices.Contains(weak, level) {
		return
	}
	m.note("at the consistency level %s, a scan misses the writes that its replicas have missed: repair the source "+
		"first, or verify at LOCAL_QUORUM", level)
	t.want.AgainAt = func() uint16 {
		if t.before || t.watermark > 0 || m.o.Verify || m.o.IgnoreLocalWrites || m.o.DualWrites {
			return localQuorum
		}
		return 0
	}
}
