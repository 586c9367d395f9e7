package migrate

import (
	"context"
	"math"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// What an import has done is kept in the cluster that it writes to, so that it goes on from there whichever machine runs it:
//
//	runs   source                → the run that began last, and when it ended
//	parts  source table, table   → of each part of the tokens: the run that read it last, how far it came, and the newest write time that it brought
//	marks  table, name           → see local.go, digest.go, dual.go, ledger.go, rolehistory.go and verified.go
//
// A table that is dropped and made again has another id, and so begins anew.
const (
	stateKeyspace = schema.ImportKeyspace

	// parts is how many each table is cut into. What is read again after a kill is less: each part keeps how far it came.
	parts = 32
)

// stateStore reads and writes what imports have recorded about the target's tables. It knows nothing of the current run.
type stateStore struct{ to *session.Session }

func (m *migration) state() stateStore { return stateStore{m.to} }

// part is a range of tokens of a table, and how far it is.
type part struct {
	table  *source
	number int32
	to     int64 // its last token
	from   int64 // where this run began it: after this token

	mu requestLock // held where several of its rows are settled at once

	digest digest

	rejected bool // the cluster refused a row: a resumed run reads the part again, and so reports the row again

	// The row in parts.
	run    int64 // µs since 1970, when the run that read it last began
	after  int64 // this token and those before it are done
	newest int64 // the latest write time of what was brought, µs. What is newer in this cluster came by another way, and isn't touched
	ended  bool
}

// requestLock is a mutex that is held across a request. It is a channel, because a goroutine that waits for a
// sync.Mutex stops the clock of a testing/synctest bubble, and the request would never be answered.
type requestLock chan struct{}

func newRequestLock() requestLock { return make(requestLock, 1) }
func (l requestLock) lock()       { l <- struct{}{} }
func (l requestLock) unlock()     { <-l }

// bounds gives the tokens of a part: after one, up to another.
func bounds(number int32) (after, to int64) {
	width := uint64(math.MaxUint64/parts + 1)
	begin := uint64(number) * width
	after, to = int64(begin^(1<<63)), int64((begin+width-1)^(1<<63))
	if number > 0 {
		after--
	}
	return after, to
}

func (m *migration) makeState(ctx context.Context) error {
	nodes, err := m.nodes(ctx)
	if err != nil {
		return err
	}
	if err := m.createKeyspace(ctx, stateKeyspace, cells.AutoReplication(nodes)); err != nil {
		return err
	}
	for _, cql := range []string{
		"CREATE TABLE IF NOT EXISTS " + stateKeyspace + ".runs (source text PRIMARY KEY, run bigint, ended boolean)",
		"CREATE TABLE IF NOT EXISTS " + stateKeyspace + ".parts (source uuid, target uuid, part int, run bigint, after bigint, newest bigint, ended boolean, PRIMARY KEY ((source, target), part))",
		"CREATE TABLE IF NOT EXISTS " + stateKeyspace + ".marks (target uuid, name text, value bigint, PRIMARY KEY (target, name))",
	} {
		if _, err := m.to.Exec(ctx, cql); err != nil {
			return err
		}
	}
	return nil
}

// beginRun goes on with the run that was killed, or begins one.
func (m *migration) beginRun(ctx context.Context, began time.Time) error {
	rows, err := m.to.Rows(ctx, "SELECT run, ended FROM "+stateKeyspace+".runs WHERE source = ?", []byte(m.name))
	if err != nil {
		return err
	}
	if len(rows) > 0 && !types.Bool(rows[0][1]) {
		m.run, m.summary.Resumed = types.Int64(rows[0][0]), true
		return nil
	}
	m.run = began.UnixMicro()
	return m.saveRun(ctx, false)
}

func (m *migration) saveRun(ctx context.Context, ended bool) error {
	return m.state().write(ctx, "INSERT INTO "+stateKeyspace+".runs (source, run, ended) VALUES (?, ?, ?)", []byte(m.name), types.AppendInt64(nil, m.run), types.AppendBool(nil, ended))
}

func newParts(t *source) []*part {
	all := make([]*part, parts)
	for i := range all {
		after, to := bounds(int32(i))
		all[i] = &part{table: t, number: int32(i), after: after, to: to, mu: newRequestLock()}
	}
	return all
}

// partsOf gives a table's parts as they are in this run.
func (m *migration) partsOf(ctx context.Context, t *source) ([]*part, error) {
	all := newParts(t)
	if m.o.Verify {
		return all, nil
	}
	there, err := cells.Tables(ctx, m.to, t.Keyspace, t.Name)
	if err != nil {
		return nil, err
	}
	t.target, t.inRounds = there[0].ID, there[0].Transactional
	rows, err := m.to.Rows(ctx, "SELECT part, run, after, newest, ended FROM "+stateKeyspace+".parts WHERE source = ? AND target = ?", t.ID, t.target)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		p := all[types.Int32(r[0])]
		p.run, p.newest = types.Int64(r[1]), types.Int64(r[3])
		if p.run == m.run {
			p.after, p.ended = types.Int64(r[2]), types.Bool(r[4])
		} else {
			t.before = true
		}
	}
	if err := m.state().loadMarks(ctx, t); err != nil {
		return nil, err
	}
	if err := t.checkUnfinished(); err != nil { // it ends a Follow that was left running
		return nil, err
	}
	t.before = t.before || t.mark(markImported) != 0
	for _, p := range all {
		p.newest = max(p.newest, t.mark(markFiles))
		if m.o.IgnoreLocalWrites {
			p.newest = max(p.newest, m.began.UnixMicro())
		}
		t.watermark = max(t.watermark, p.newest)
	}
	if err := m.beginCopy(ctx, t, all); err != nil {
		return nil, err
	}
	if m.ignoresLocalWrites() {
		return all, m.state().setMark(ctx, t, markCap, noCap)
	}
	return all, nil
}

// save keeps how far a part is. It is called before rows are written, with their newest write time: what this cluster has is never newer than it says.
func (m *migration) save(ctx context.Context, p *part) error {
	after, ended := p.after, p.ended
	if p.rejected {
		after, _ = bounds(p.number)
		ended = false
	}
	return m.state().write(ctx, "INSERT INTO "+stateKeyspace+".parts (source, target, part, run, after, newest, ended) VALUES (?, ?, ?, ?, ?, ?, ?)", p.table.ID, p.table.target,
		types.AppendInt32(nil, p.number), types.AppendInt64(nil, m.run), types.AppendInt64(nil, after), types.AppendInt64(nil, p.newest), types.AppendBool(nil, ended))
}

func (s stateStore) write(ctx context.Context, cql string, values ...[]byte) error {
	return s.to.Write(ctx, &session.Write{Statements: []session.Statement{{CQL: cql, Values: values}}})
}
