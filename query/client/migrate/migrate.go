// Package migrate brings the keyspaces of another cluster (Cassandra, ScyllaDB, nodedb) into this one, over CQL: schema, then rows, each cell with its write time and
// the end of its time to live. Or out of a snapshot's files. It may import query/client/cells, query/client/session, query/client/sstable, query/cql/syntax,
// query/wire, coordinator/consistency, vnodes and its packages. Start reading at Run.
package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Errors of Run; what it returns wraps one of them, a server's, or the context's.
var (
	ErrOptions = errors.New("import: invalid option")
	ErrSource  = errors.New("import: the source")
	ErrSchema  = errors.New("import: cannot import the schema")
)

// Bounds and defaults.
const (
	DefaultParallel = 8                // parts read at once
	saveEvery       = 2 * time.Second  // how often a part without changes keeps how far it is
	slack           = 5                // seconds by which ends differ where a server can't be told what time it is
	localQuorum     = 6                // consistency
	mostExamples    = 20               // of differences
	restBetween     = time.Second      // between two passes of Follow, at least
	connectTimeout  = 10 * time.Second // to a node
)

var (
	writers    = sizes.Vary("migrate.writers", 16, 1)    // requests of one part at once
	chunkRows  = sizes.Vary("migrate.chunkRows", 500, 1) // rows that differ, written before the next are looked at
	chunkBytes = sizes.Vary("migrate.chunkBytes", 4<<20, 128)
)

// Options of Run.
type Options struct {
	From, To    session.Options
	Database    string   // without Only: the database whose schemas are imported
	Only        []string // keyspaces, and tables as KEYSPACE.TABLE; none: all
	Replication string   // of keyspaces that are made, as CQL has it; "": as in the source
	Parallel    int      // default DefaultParallel
	Rate        float64  // rows a second read from the source; 0: as many as it gives
	Counters    bool     // set counters to the source's values though an earlier run has brought them
	Verify      bool     // write nothing, compare everything
	Follow      bool     // go on until ctx ends
	Finish      bool     // copy nothing, and make later imports into the tables fail with ErrFinished
	SchemaOnly  bool     // create the schema, and copy no rows
	Roles       bool     // also copy the roles, with their password hashes, memberships and grants
	Progress    func(Progress)
	Passed      func(Summary) // called after each pass

	// IgnoreLocalWrites says that no application has switched to this cluster yet. What was written to it before Run
	// is treated as imported, and so is deleted if the source doesn't have it. With Follow, what is written after the
	// first pass is protected as usual.
	IgnoreLocalWrites bool

	// DualWrites says that the application writes to both clusters, and that the source is the authority. The copy is
	// then followed by a comparison that corrects.
	DualWrites bool
	Correct    bool          // with Verify: give the rows that differ the source's values
	WriteDelay time.Duration // the longest time that a write takes to reach both clusters; corrections require it
	Announce   func(string)  // called before a copy, with the tables that need care

	HiddenTTL HiddenTTLPolicy // for columns whose TTL the source does not report

	Future   FuturePolicy    // for timestamps that the cluster refuses as too far ahead
	Snapshot string          // of a folder, read only the snapshot with this tag
	Rejected func(Rejection) // called for each row that the cluster refuses, one call at a time
}

// Summary of a run.
type Summary struct {
	Tables    int            `json:"tables"`
	Rows      int64          `json:"rows"`    // read from the source
	Written   int64          `json:"written"` // that differed
	Deleted   int64          `json:"deleted"` // that the source has no more
	Newer     int64          `json:"newer"`   // cells that were written into this cluster by others, and stay
	Kept      int64          `json:"kept"`    // rows that still differ from the source, because they were changed here
	Seconds   float64        `json:"seconds"`
	Resumed   bool           `json:"resumed"` // it went on where one before it was stopped
	Passes    int            `json:"passes"`
	InStep    time.Time      `json:"in_step,omitzero"`   // what the source had got by then is here, apart from Behind
	Different int64          `json:"different"`          // rows, of a verification
	Examples  []Difference   `json:"examples,omitempty"` // some of them
	ByTable   map[string]int `json:"different_by_table,omitempty"`
	Notes     []string       `json:"notes,omitempty"` // what was left out, or isn't exact

	Compared      int64        `json:"compared"`                     // rows compared after a copy
	Corrected     int64        `json:"corrected"`                    // rows that a comparison wrote to
	OtherTimes    int64        `json:"other_times"`                  // equal rows whose timestamps or expiry times are not identical
	Undecided     int64        `json:"undecided"`                    // rows that changed too often to be compared
	UndecidedRows []Difference `json:"undecided_examples,omitempty"` // some of them

	Behind     []string `json:"behind,omitempty"`     // why the last pass has not caught up with the source
	Unverified []string `json:"unverified,omitempty"` // with Finish: the tables that no comparison has found equal

	Hidden []string `json:"hidden_columns,omitempty"` // whose write times and TTLs the source does not report

	Care  []Care       `json:"care,omitempty"` // with Options.Announce
	Roles *RoleSummary `json:"roles,omitempty"`

	Rejected   int64       `json:"rejected"`             // rows that the cluster refused in the last pass
	Rejections []Rejection `json:"rejections,omitempty"` // some of them
}

// migration is one Run.
type migration struct {
	o         *Options
	from, to  *session.Session
	name      string // of what is brought, for the state
	run       int64
	began     time.Time // of this process's Run, also if it resumes an earlier one
	passes    int
	keyspaces []*keyspace
	pace      pace
	left      map[string]bool // counter tables that this run leaves alone

	metDual atomic.Bool // this pass has met dual writes without Options.DualWrites

	wholeDatabase bool // selectDatabase has filled Options.Only

	marksFiles bool // an import of a folder records markFiles; nodetool refresh doesn't

	mu      sync.Mutex
	summary Summary
	meter   meter
}

// source is one of its tables.
type source struct {
	*cells.Table
	target     []byte // the id that the table has here
	inRounds   bool   // the table is transactional here
	before     bool   // an earlier run has brought something
	want, have *cells.Reader
	writer     *cells.Writer
	weight     float64

	watermark int64 // the highest of its parts' when the pass began; of files, their newest timestamp
	digests   bool  // it has counters or lists: see digest.go
	marks     marks
	capping   requestLock // held while markCap is lowered
}

func (m *migration) note(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !slices.Contains(m.summary.Notes, text) {
		m.summary.Notes = append(m.summary.Notes, text)
	}
}

// Run brings what the options name. Stopped or killed, the same call goes on where it was.
func Run(ctx context.Context, o Options) (Summary, error) {
	began := time.Now()
	m := &migration{o: &o, left: map[string]bool{}, began: began}
	m.meter.report = o.Progress
	err := m.open(ctx)
	if err == nil {
		defer m.from.Close()
		defer m.to.Close()
		err = m.all(ctx)
	}
	m.count()
	m.summary.Seconds = time.Since(began).Seconds()
	if o.Follow && ctx.Err() != nil && m.passes > 0 {
		err = nil // that is how it ends
	}
	return m.summary, err
}

func (m *migration) open(ctx context.Context) (err error) {
	if m.o.Parallel <= 0 {
		m.o.Parallel = DefaultParallel
	}
	if err := m.o.checkDualWrites(); err != nil {
		return err
	}
	if m.o.Verify && m.o.Follow {
		return fmt.Errorf("%w: --verify cannot be combined with --follow", ErrOptions)
	}
	m.o.From.Consistency, m.o.To.Consistency = cmp.Or(m.o.From.Consistency, localQuorum), localQuorum
	m.o.To.Connect.FutureTimestamps = m.o.Future == KeepFuture
	for _, c := range []*wire.ClientOptions{&m.o.From.Connect, &m.o.To.Connect} {
		if c.ConnectTimeout == 0 {
			c.ConnectTimeout = connectTimeout
		}
	}
	if m.from, err = session.Open(ctx, m.o.From); err != nil {
		return fmt.Errorf("%w: %w", ErrSource, err)
	}
	if m.to, err = session.Open(ctx, m.o.To); err != nil {
		m.from.Close()
		return err
	}
	m.pace.rate = m.o.Rate
	return nil
}

// identify refuses a source that cannot be imported, and names the import.
func (m *migration) identify(ctx context.Context) error {
	rows, err := m.from.Rows(ctx, "SELECT partitioner, cluster_name FROM system.local")
	if err != nil || len(rows) == 0 {
		return fmt.Errorf("%w: system.local: %w", ErrSource, err)
	}
	if !strings.HasSuffix(string(rows[0][0]), "Murmur3Partitioner") {
		return fmt.Errorf("%w uses the partitioner %s, but only Murmur3Partitioner is supported", ErrSource, rows[0][0])
	}
	if err := m.differ(ctx); err != nil {
		return err
	}
	m.name = string(rows[0][1]) + "/" + cmp.Or(strings.Join(m.o.Only, ","), m.o.Database)
	return nil
}

// all does everything once, and with Follow again and again.
func (m *migration) all(ctx context.Context) error {
	if err := m.identify(ctx); err != nil {
		return err
	}
	if err := m.selected(ctx); err != nil {
		return err
	}
	if m.o.Finish {
		return m.finish(ctx, m.selectedNames())
	}
	if !m.o.Verify {
		if err := m.state().refuseFinished(ctx, m.selectedNames()); err != nil {
			return err
		}
		if refusals, err := m.reviewHidden(ctx); err != nil || refusals != nil {
			return cmp.Or(err, errors.Join(refusals...))
		}
		if err := m.makeSchema(ctx); err != nil {
			return err
		}
		if err := m.makeState(ctx); err != nil {
			return fmt.Errorf("creating the tables that record the import's progress: %w", err)
		}
		if err := m.importRoles(ctx); err != nil {
			return err
		}
	}
	if m.o.SchemaOnly {
		m.summary.Tables = len(m.selectedNames())
		return nil
	}
	return m.repeat(ctx)
}

// differ refuses to bring a cluster to itself.
func (m *migration) differ(ctx context.Context) error {
	source, err := m.from.Rows(ctx, "SELECT host_id FROM system.local")
	if err != nil {
		return err
	}
	rows, err := m.to.Members(ctx, "host_id")
	if err != nil {
		return err
	}
	for _, r := range rows {
		if bytes.Equal(r[0], source[0][0]) {
			return fmt.Errorf("%w: SOURCE is a node of the target cluster: the arguments are SOURCE, then HOST", ErrOptions)
		}
	}
	return nil
}

// pass reads all tables once. Their schema was read after the time began.
func (m *migration) pass(ctx context.Context, began time.Time) error {
	if !m.o.Verify {
		if err := m.beginRun(ctx, began); err != nil {
			return err
		}
	}
	var todo []*part
	var tables []*source
	m.summary.Tables, m.summary.Rejected, m.summary.Rejections = 0, 0, nil
	for _, k := range m.keyspaces {
		for _, t := range k.tables {
			one, err := m.table(ctx, t)
			if err != nil {
				return err
			}
			all, err := m.partsOf(ctx, one)
			if err != nil {
				return err
			}
			if m.leaves(one) {
				continue
			}
			m.summary.Tables++
			todo, tables = append(todo, all...), append(tables, one)
		}
	}
	m.count()
	written := m.summary.Written
	if err := m.copyAndCompare(ctx, tables, todo); err != nil || m.o.Verify {
		return err
	}
	m.count()
	for _, t := range tables {
		if m.passes == 0 || m.summary.Written > written { // an earlier run may have been stopped before this step
			if err := m.advanceSequences(ctx, t.Table); err != nil {
				return err
			}
		}
		if err := m.endTable(ctx, t); err != nil {
			return err
		}
	}
	return m.saveRun(ctx, true)
}

// leaves reports whether a table of counters stays as it is: an earlier run has brought them, and nobody can tell what was counted here since from what wasn't there yet.
func (m *migration) leaves(t *source) bool {
	if !t.Counter || !t.before || m.o.Counters || m.o.DualWrites || m.o.Verify || m.passes > 0 {
		return m.left[t.String()]
	}
	m.left[t.String()] = true
	m.note("%s: skipped, because an earlier run imported its counters, which may have been updated in this cluster "+
		"since. --counters overwrites them with the source's values", t.Table)
	return true
}

// table gets ready to read a table on both sides.
func (m *migration) table(ctx context.Context, t *cells.Table) (*source, error) {
	one := &source{Table: t, digests: t.Counter || t.HasLists(), capping: newRequestLock()}
	var err error
	if one.want, err = cells.NewReader(ctx, m.from, t); err == nil {
		err = one.want.ReadMarkers(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSource, t, err)
	}
	if one.have, err = cells.NewReader(ctx, m.to, t); err == nil {
		err = one.have.ReadMarkers(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s, here: %w", t, err)
	}
	there, err := cells.Tables(ctx, m.to, t.Keyspace, t.Name)
	if err != nil || len(there) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("%w: table %s was dropped in this cluster", ErrSchema, t))
	}
	one.writer = cells.NewWriter(t.Into(there[0]))
	if !m.from.TellsNow() || !m.to.TellsNow() {
		one.writer.Slack = slack
	}
	one.want.Paged = m.pace.page
	one.weight = m.weigh(ctx, t)
	return one, m.adaptReader(ctx, one)
}

// parallel works on several parts at once. The first error ends all.
func (m *migration) parallel(ctx context.Context, todo []*part) error {
	var tasks []func(context.Context) error
	for _, p := range todo {
		if p.ended {
			continue
		}
		tasks = append(tasks, func(ctx context.Context) error {
			if err := m.bring(ctx, p); err != nil {
				return fmt.Errorf("%s: %w", p.table.Table, err)
			}
			return nil
		})
	}
	return inParallel(ctx, m.o.Parallel, tasks)
}
