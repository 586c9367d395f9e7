// Package unload writes tables, and answers of SELECT, to files, in parallel. What is written is read back by package load. It may import query/client/cells, query/client/session,
// query/formats, query/wire, vnodes/types and vnodes/base. Start reading at Run.
package unload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ErrOptions says that options don't fit together.
var ErrOptions = errors.New("unload: invalid option")

// Bounds and defaults.
const (
	DefaultParallel = 4
	localQuorum     = 6
)

var partsEach = sizes.Vary("unload.partsEach", 16, 2) // ranges of tokens for each that is read at once

// A page has as many rows as fill pageBytes, going by the page before it.
var (
	pageBytes = sizes.Vary("unload.pageBytes", 1<<20, 128)
	firstPage = sizes.Vary[int32]("unload.firstPage", 500, 1)
	leastPage = sizes.Vary("unload.leastPage", 5, 1)
	mostPage  = sizes.Vary("unload.mostPage", 5000, 2)
)

// Options of Run. One of Table and Query is given.
type Options struct {
	To       session.Options // the cluster
	Keyspace string
	Table    string
	After    int64 // tokens after this one,
	Through  int64 // up to this one; both 0: all
	Query    string
	Database string // in which Query runs
	Times    bool   // also when each value was written and when it ends
	Declared bool   // the columns in their declared order, without a hidden key
	Format   formats.Format
	Parallel int
	Progress func(rows int64)
}

// Summary of an unload.
type Summary struct {
	Rows    int64   `json:"rows"`
	Seconds float64 `json:"seconds"`
	// Note says what the file could not record.
	Note string `json:"note,omitempty"`
}

// unload is one Run.
type unload struct {
	fileTypes map[string]*types.Type // of the columns that the file holds otherwise than CQL shows them
	itemKey   []schema.KeyAttribute  // of the table, in the format dynamodb

	transactional bool  // the table is
	second        int64 // at which all pages are read; 0: each has its own

	o       *Options
	s       *session.Session
	cql     string
	columns []wire.Column    // of the answer
	written []formats.Column // of the file
	times   []timePair       // with Options.Times

	nullNote sync.Once // see noteFalseNulls
	pager    session.Pager

	notesMu sync.Mutex
	notes   []string

	mu     sync.Mutex
	out    io.Writer
	writer formats.Writer
	rows   int64
}

// Run writes to out. Rows come in no order, but for those of a query.
func Run(ctx context.Context, o Options, out io.Writer) (Summary, error) {
	began := time.Now()
	if o.Parallel <= 0 {
		o.Parallel = DefaultParallel
	}
	o.To.Consistency = localQuorum
	o.To.Connect.Direct = true // a query has the result that it has in the shell
	s, err := session.Open(ctx, o.To)
	if err != nil {
		return Summary{}, err
	}
	defer s.Close()
	u := &unload{o: &o, s: s, out: out}
	u.pager = session.Pager{
		Named: o.Format == formats.NDJSON, Ranges: o.Query == "", Warn: u.note,
		Query: func(cql string) (*wire.Result, error) { return s.Exec(ctx, cql) },
	}
	if err = u.run(ctx); err == nil {
		err = u.writer.Close()
	}
	return Summary{u.rows, time.Since(began).Seconds(), strings.Join(u.notes, "\n")}, err
}

// run checks the options, and writes all rows.
func (u *unload) run(ctx context.Context) error {
	switch {
	case (u.o.Query == "") == (u.o.Table == ""):
		return fmt.Errorf("%w: specify either a table or a query", ErrOptions)
	case u.o.Query != "" && u.o.Times:
		return fmt.Errorf("%w: write times cannot be added to a query: select writetime(v) and ttl(v) in the query itself",
			ErrOptions)
	case u.o.Declared && (u.o.Query != "" || u.o.Times):
		return fmt.Errorf("%w: --declared-order requires --table, and cannot be combined with --timestamps", ErrOptions)
	case u.o.Format == formats.DynamoDB && (u.o.Query != "" || u.o.Times):
		return fmt.Errorf("%w: the format dynamodb requires --table, and cannot be combined with --timestamps", ErrOptions)
	case u.o.Query != "" && u.o.Database != "":
		return u.queryInDatabase(ctx)
	}
	if err := u.begin(ctx); err != nil {
		return err
	}
	if u.o.Query != "" {
		return u.read(ctx, &session.Statement{CQL: u.cql}, u.columns)
	}
	return u.ranges(ctx)
}

// begin learns what the answer has, and begins the file.
func (u *unload) begin(ctx context.Context) error {
	if u.cql = u.o.Query; u.cql == "" {
		if err := u.table(ctx); err != nil {
			return err
		}
	}
	p, err := u.s.Prepare(ctx, u.cql)
	if err != nil {
		return err
	}
	if len(p.Columns) == 0 {
		return fmt.Errorf("%w: the statement does not return rows", ErrOptions)
	}
	if u.columns = p.Columns; u.o.Query != "" {
		u.noteItemsOfQuery(ctx)
	}
	for _, c := range p.Columns {
		column := formats.Column{Name: c.Name, Type: c.Type}
		if t := u.fileTypes[c.Name]; t != nil {
			column.Type = t
		}
		u.written = append(u.written, column)
	}
	u.nameTimes()
	if u.itemKey != nil {
		u.written = []formats.Column{{Name: "Item", Type: formats.JSONText}}
	}
	u.writer, err = formats.NewWriter(u.out, u.o.Format, u.written)
	return err
}

func (u *unload) table(ctx context.Context) error {
	tables, err := cells.Tables(ctx, u.s, u.o.Keyspace, u.o.Table)
	if err != nil {
		return err
	}
	t := tables[0]
	u.transactional = t.Transactional
	if err := cells.ReadDeclarations(ctx, u.s, tables); err != nil {
		return err
	}
	columns := t.Columns
	if u.o.Declared || t.SQL && !u.o.Times {
		columns = slices.DeleteFunc(t.InDeclaredOrder(), func(c cells.Column) bool {
			return c.Declared.Hidden && (u.o.Declared || c.Name != schema.LogArrival) // a log's rows keep their time
		})
	}
	var names []string
	u.fileTypes = map[string]*types.Type{}
	for i, c := range columns {
		if c.JSON || c.Type.HasExact() || c.Type.HasMicros() && !u.o.Times {
			u.fileTypes[c.Name] = formats.FileType(c.Type, c.Declared.SQLType)
		}
		name := types.QuoteName(c.Name)
		if names = append(names, name); i >= len(t.Key(true)) && u.o.Times {
			u.times = append(u.times, timePair{len(names), c.Name})
			names = append(names, "writetime("+name+")", "ttl("+name+")")
		}
	}
	if u.o.Times && t.Counter {
		return fmt.Errorf("%w: counters have no write times or TTLs", ErrOptions)
	}
	if u.o.Times {
		if names, err = u.selectRowTimes(ctx, t, names); err != nil {
			return err
		}
	}
	if err := u.noteCompanion(ctx, t); err != nil {
		return err
	}
	if items, err := u.itemColumns(ctx, t); err != nil {
		return err
	} else if items != nil {
		names = items
	}
	var key []string
	for _, c := range t.Key(false) {
		key = append(key, types.QuoteName(c.Name))
	}
	token := "token(" + strings.Join(key, ", ") + ")"
	u.cql = "SELECT " + strings.Join(names, ", ") + " FROM " + t.String() + " WHERE " + token + " > ? AND " + token + " <= ?"
	return nil
}

// noteCompanion notes the part of a table that is in another, and so not in the file.
func (u *unload) noteCompanion(ctx context.Context, t *cells.Table) error {
	c, ok := t.Companion()
	if !ok {
		return nil
	}
	found, err := cells.Tables(ctx, u.s, t.Keyspace, c.Name)
	if errors.Is(err, cells.ErrTable) {
		return nil
	} else if err != nil {
		return err
	}
	u.note(fmt.Sprintf("The file of %s lacks %s: unload and load %s too, or use nodedb backup",
		t, c.Holds(), found[0]))
	return nil
}

// ranges reads the table in many parts, some at once.
func (u *unload) ranges(ctx context.Context) error {
	after, through := u.o.After, u.o.Through
	if after == 0 && through == 0 {
		after, through = math.MinInt64, math.MaxInt64
	}
	if after >= through {
		return fmt.Errorf("%w: the token range (%d, %d] is empty", ErrOptions, after, through)
	}
	if query, columns := u.asOneQuery(ctx); query != "" {
		u.second = time.Now().Unix()
		bounds := [][]byte{types.AppendInt64(nil, after), types.AppendInt64(nil, through)}
		return u.read(ctx, &session.Statement{CQL: query, Values: bounds}, columns)
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(u.o.Parallel)
	parts := uint64(u.o.Parallel * partsEach)
	width := (uint64(through)-uint64(after))/parts + 1
	for at := after; at < through && running.Err() == nil; {
		to := through
		if uint64(through)-uint64(at) > width {
			to = int64(uint64(at) + width)
		}
		st := session.Statement{CQL: u.cql, Values: [][]byte{types.AppendInt64(nil, at), types.AppendInt64(nil, to)}}
		group.Go(func() error { return u.read(running, &st, u.columns) })
		at = to
	}
	err := group.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// note adds a line to Summary.Note.
func (u *unload) note(text string) {
	u.notesMu.Lock()
	defer u.notesMu.Unlock()
	u.notes = append(u.notes, text)
}

// read writes all pages of a statement, which was prepared with the given columns.
func (u *unload) read(ctx context.Context, st *session.Statement, columns []wire.Column) error {
	var lines bytes.Buffer
	writer := u.writer
	if formats.IsText(u.o.Format) {
		writer, _ = formats.NewRowWriter(&lines, u.o.Format, u.written)
	}
	p := wire.Params{PageSize: firstPage}
	var now int64
	fetch := func(state []byte) (*wire.Result, error) {
		p.PageState, now = state, cmp.Or(u.second, time.Now().Unix())
		if u.s.TellsNow() {
			p.HasNow, p.NowInSeconds = true, int32(now)
		}
		return u.s.Page(ctx, st, p)
	}
	for page, err := range u.pager.Pages(columns, fetch) {
		if err != nil {
			return err
		}
		var rows [][][]byte
		size := 0
		for page.Next() {
			row := slices.Clone(page.Row())
			for _, v := range row {
				size += len(v)
			}
			rows = append(rows, row)
		}
		if err := u.page(writer, &lines, rows, now); err != nil {
			return err
		}
		if len(rows) > 0 {
			p.PageSize = int32(min(max(pageBytes/(size/len(rows)+1), leastPage), mostPage))
		}
	}
	return nil
}

func hasNullDocument(t *types.Type, value []byte) bool {
	for it := t.Elements(value); t.HasExact() && it.Next(); {
		if hasNullDocument(it.Type(), it.Value()) {
			return true
		}
	}
	return (t == formats.JSONText || t.IsJSONText()) && string(bytes.TrimSpace(value)) == "null"
}

// noteFalseNulls reports the first value that the file can't tell from a missing one.
func (u *unload) noteFalseNulls(row [][]byte) {
	for i, v := range row {
		if t := u.written[i].Type; v != nil && len(v) == 0 && u.o.Format != formats.NDJSON && !t.IsText() && t.Kind != types.Blob {
			u.nullNote.Do(func() {
				u.note("The column " + u.written[i].Name + " has a zero-length value, which nodedb load " +
					"reads from this file as null. A JSON file keeps the difference")
			})
		}
		if u.o.Format == formats.NDJSON && hasNullDocument(u.written[i].Type, v) {
			u.nullNote.Do(func() {
				u.note("The column " + u.written[i].Name + " has a document that is just null, which " +
					"a JSON file shows as a missing value. CSV and Parquet keep the difference")
			})
		}
	}
}

// page writes rows: lines are made before the file is waited for.
func (u *unload) page(writer formats.Writer, lines *bytes.Buffer, rows [][][]byte, now int64) error {
	if writer == u.writer {
		u.mu.Lock()
		defer u.mu.Unlock()
	}
	for _, row := range rows {
		u.convertTimes(row, now)
		if u.itemKey != nil {
			var err error
			if row, err = u.itemLine(row); err != nil {
				return err
			}
		}
		u.noteFalseNulls(row)
		if err := writer.Write(row); err != nil {
			return err
		}
	}
	if writer != u.writer {
		if err := writer.Flush(); err != nil {
			return err
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.rows == 0 { // the header first
			if err := u.writer.Flush(); err != nil {
				return err
			}
		}
		if _, err := u.out.Write(lines.Bytes()); err != nil {
			return err
		}
		lines.Reset()
	}
	if u.rows += int64(len(rows)); u.o.Progress != nil {
		u.o.Progress(u.rows)
	}
	return nil
}
