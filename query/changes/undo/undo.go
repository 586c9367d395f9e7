// Package undo reverses changes of a table from its history. It works on stored cells, so TTLs and the elements of
// collections come back as they were, and masks apply only to what it shows. Start reading at Table.Undo.
//
// Invariants:
//  1. A cell is rewritten only if the selected changes altered it, and nothing has written or deleted it since.
//  2. That is decided from the history, and again from the table: inside the transaction if it is transactional. In
//     other tables, the new cells have the time at which the undo began, so every later write wins.
//  3. A cell that has its old value again needs nothing. An interrupted undo can therefore be repeated.
package undo

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// UndoRequest says what to undo: either Changes, or From and To.
type UndoRequest struct {
	Changes   []string `json:"changes,omitempty" doc:"each is the name of a change, or the txId or position of one of its events"`
	From      string   `json:"from,omitempty" doc:"all changes from this time on: RFC 3339, or a duration such as -90m"`
	To        string   `json:"to,omitempty" doc:"and up to this time; by default now"`
	Deletions bool     `json:"deletions,omitempty" doc:"only deletions of rows, ranges and partitions, and TRUNCATE"`
	DryRun    bool     `json:"dry_run,omitempty" doc:"report the rows, and write nothing"`
	TableID   string   `json:"table_id,omitempty" doc:"that of a dry run's summary; the undo is refused if another table has the name now"`
}

// UndoLine is a line of an undo's report. It has one member.
type UndoLine struct {
	Row      *UndoRow     `json:"row,omitempty"`
	Progress *UndoSummary `json:"progress,omitempty"`
	Summary  *UndoSummary `json:"summary,omitempty" doc:"the last line"`
}

// UndoSummary counts rows. One that was undone in part counts twice.
type UndoSummary struct {
	DryRun   bool      `json:"dry_run"`
	TableID  string    `json:"table_id"`
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Restored int       `json:"restored"`
	Updated  int       `json:"updated"`
	Deleted  int       `json:"deleted"`
	Skipped  int       `json:"skipped" doc:"rows of which some or all cells were not undone"`
	Warning  string    `json:"warning,omitempty"`
	LeftOut  []LeftOut `json:"left_out,omitempty" doc:"tables that the changes cascaded to; undo them in this order"`
}

// BurstWarning is about a name that stands for several changes.
const BurstWarning = "A name with a + stands for many changes that went through one node, whichever clients made them. " +
	"To undo only some, name each by its row_change in SELECT … FOR SYSTEM_TIME ALL."

// Access is what a role may do with a table at the moment.
type Access struct {
	Table  *schema.Table
	Masks  map[string]*plan.Expr // by column
	Checks []plan.Check
	// Default evaluates a column's default. It returns nil if there is none.
	Default func(*schema.Table, *schema.Column) ([]byte, error)
}

// Table is a table whose changes a role lists or undoes.
type Table struct {
	Executor *exec.Executor
	Changes  *changes.Service
	Role     string
	// Allow checks the role's permissions. It is called again as the work goes on.
	Allow func() (Access, error)
	Guard Guard // may be nil
	// Read calls f with another table, which the role only reads.
	Read func(other *schema.Table, f func(*Table) error) error
}

// Guard protects what a table's rows refer to. It gets a row as an action would leave it, and returns why the row must be
// skipped, or "".
type Guard func(ctx context.Context, action string, undone *plan.Row) (reason string, err error)

func invalid(format string, args ...any) error { return wire.Errorf(wire.CodeInvalid, format, args...) }

// progressEvery is the time between two lines of progress.
const progressEvery = time.Second

// run is one undo under way.
type run struct {
	*Table
	access   Access
	selected *selection
	stamp    int64
	summary  UndoSummary
	emit     func(*UndoLine) error
	told     time.Time
	// refills says that a TRUNCATE is undone, which may have restarted the sequences.
	refills bool

	pending      []*undoneRow
	pendingBytes int

	contested      []*undoneRow // see contested.go
	contestedBytes int

	cascades *cascades // see cascade.go
	cause    *cascade  // what a dry run in a child table looks for; nil in the undo itself
}

// Undo reverses changes, and reports each row after it is written.
func (t *Table) Undo(ctx context.Context, request *UndoRequest, emit func(*UndoLine) error) error {
	r, err := t.begin(ctx, request, emit)
	if err != nil {
		return err
	}
	r.cascades = newCascades(r)
	if err = r.all(ctx); err == nil {
		r.summary.LeftOut, err = r.cascades.leftOut(ctx)
	}
	if err != nil {
		return exec.ClientError(err)
	}
	if r.selected.hasBurst() {
		r.summary.Warning = BurstWarning
	}
	return emit(&UndoLine{Summary: &r.summary})
}

// begin checks a request.
func (t *Table) begin(ctx context.Context, request *UndoRequest, emit func(*UndoLine) error) (_ *run, err error) {
	r := &run{Table: t, stamp: t.Executor.Cluster().Timestamp(), emit: emit, told: time.Now()}
	if r.access, err = t.Allow(); err != nil {
		return nil, err
	}
	r.summary.TableID = hex.EncodeToString(r.access.Table.ID[:])
	if request.TableID != "" && request.TableID != r.summary.TableID {
		return nil, invalid("%s is the name of another table now, after a RENAME or DROP; nothing was changed",
			r.access.Table.FullName())
	}
	if r.summary.DryRun = request.DryRun; r.access.Table.Log == nil || r.access.Table.Log.Keep == 0 {
		return nil, invalid("Table %s keeps no history, so its changes cannot be undone: restore the rows from a backup. %s",
			r.access.Table.FullName(), r.access.Table.HistoryAdvice())
	}
	changeAt := func(position string) (row.ChangeID, error) { return r.changeAt(ctx, position) }
	if r.selected, err = parseSelection(r.access.Table, request, r.stamp, changeAt); err != nil {
		return nil, exec.ClientError(err)
	}
	r.selected.trace = r.trace
	return r, nil
}

func (r *run) all(ctx context.Context) error {
	r.summary.From, r.summary.To = time.UnixMicro(r.selected.from).UTC(), time.UnixMicro(r.selected.to).UTC()
	walk, err := r.Changes.OpenWalk(r.access.Table, max(r.selected.from-1, 1), r.stamp)
	if err != nil {
		return err
	}
	reads, err := r.targets(ctx)
	for i := 0; i < len(reads) && err == nil; i++ {
		err = walk.Rows(ctx, &reads[i], func(h *changes.RowHistory) (bool, error) { return true, r.visit(ctx, h) })
	}
	if err == nil {
		err = r.flush(ctx)
	}
	if err == nil {
		err = r.retryContested(ctx)
	}
	if err == nil && r.refills && !r.summary.DryRun {
		err = r.Executor.Sequences().Advance(ctx, r.access.Table)
	}
	if err == nil {
		err = r.selected.checkFound(r.access.Table)
	}
	return err
}

func (r *run) visit(ctx context.Context, h *changes.RowHistory) error {
	u := &undoneRow{token: h.Token, key: h.Key, clustering: h.Clustering}
	err := h.Steps(ctx, func(step *changes.Step) error { return u.take(step, r.selected) })
	if err == nil && u.touched {
		r.refills = r.refills || u.refilled
		if err = r.decide(ctx, u); err == nil && (u.fragment != nil || u.reason != "") {
			err = r.add(ctx, u)
		}
	}
	if err != nil {
		return err
	}
	return r.showProgress()
}

// decide makes the first decision on a row, from its history.
func (r *run) decide(ctx context.Context, u *undoneRow) error {
	now := r.Executor.Cluster().Seconds()
	if err := u.decide(&r.access, r.stamp, now); err != nil || r.Guard == nil || u.fragment == nil {
		return err
	}
	undone, err := u.undone(r.access.Table, now)
	if err == nil {
		u.guarded, err = r.Guard(ctx, u.action, &undone)
	}
	return err
}

func (r *run) showProgress() error {
	if time.Since(r.told) < progressEvery {
		return nil
	}
	r.told = time.Now()
	return r.emit(&UndoLine{Progress: &r.summary})
}
