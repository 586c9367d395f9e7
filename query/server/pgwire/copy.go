package pgwire

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/copyformat"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/types"
)

func isCopy(p *plan.Plan) bool { return sql.CopyOf(p) != nil }

// sqlColumns returns the columns that a SQL statement sends as rows, or nil.
func sqlColumns(p *plan.Plan) []query.ColumnSpec {
	s, ok := p.Body.(*sql.Statement)
	if ok && s.AllWrites != nil && (s.Write == nil || s.Write.Returns) || !p.Body.(plan.SQL).Writes() && !isCopy(p) {
		return p.Columns
	}
	return nil
}

// copyFormat returns the format of all of a COPY's values, and of each.
func copyFormat(o *copyformat.Options) (all int16, each []uint16) {
	if o.Binary {
		all = pgproto3.BinaryFormat
	}
	return all, slices.Repeat([]uint16{uint16(all)}, len(o.Columns))
}

// copy runs a COPY, and returns its command tag.
func (c *conn) copy(ctx context.Context, p *portal) (tag string, err error) {
	var rows int64
	if statement := sql.CopyOf(p.plan); statement.Insert != nil {
		rows, err = c.copyIn(ctx, p, statement)
	} else {
		rows, err = c.copyOut(ctx, p, statement.Format)
	}
	return countedTag(p.plan, rows), err
}

// copyOut sends a query's rows, one in each message: clients rely on that.
func (c *conn) copyOut(ctx context.Context, p *portal, o *copyformat.Options) (rows int64, err error) {
	format, each := copyFormat(o)
	var pending []byte // the binary header goes with the first row, or with the trailer
	for first := true; first || p.params.PageState != nil; first = false {
		p.params.PageSize = eval.BatchRows
		res, err := c.state.Run(ctx, p.plan, &p.params)
		if err != nil {
			return 0, err
		}
		p.params.PageState = res.PageState
		if first {
			c.Send(&pgproto3.CopyOutResponse{OverallFormat: byte(format), ColumnFormatCodes: each})
			if pending = o.AppendHeader(nil); !o.Binary && pending != nil {
				c.Send(&pgproto3.CopyData{Data: pending})
				pending = nil
			}
		}
		if pending, err = c.copyRows(res, o, pending); err != nil {
			return 0, err
		}
		rows += int64(res.RowCount)
	}
	if pending = o.AppendTrailer(pending); len(pending) > 0 {
		c.Send(&pgproto3.CopyData{Data: pending})
	}
	c.Send(&pgproto3.CopyDone{})
	return rows, nil
}

// copyRows sends a page, with pending before its first row. It returns what is still pending.
func (c *conn) copyRows(res *query.Result, o *copyformat.Options, pending []byte) ([]byte, error) {
	defer c.message.ReleaseTo(c.message.Used())
	if err := c.charge(2 * len(res.Rows)); err != nil {
		return nil, err
	}
	columns, err := vectors(res)
	if err != nil {
		return nil, err
	}
	format, _ := copyFormat(o)
	style, oids := c.textStyle(), oidsOf(columns)
	fields, mark, message := make([][]byte, len(columns)), c.message.Used(), &pgproto3.CopyData{}
	var work sched.Estimate
	cost := sched.FormatCost(res.RowCount, len(res.Rows))
	for i := range res.RowCount {
		work.Add(c.ctx, cost)
		if c.reply == nil && c.message.Used()-mark > rowCopies*flushBytes {
			if err := c.flush(); err != nil {
				return nil, err
			}
			c.message.ReleaseTo(mark)
		}
		if err := c.charge(2 * rowCopies * rowBytes(columns, i)); err != nil { // escapes may double it
			return nil, err
		}
		for j, v := range columns {
			if fields[j], err = encodeAs(v, i, oids[j], format, style); err != nil {
				return nil, err
			}
		}
		message.Data = o.AppendRow(pending, fields)
		c.Send(message)
		pending = message.Data[:0]
	}
	return pending, c.flush()
}

// copyIn has the engine write the rows that the client sends.
func (c *conn) copyIn(ctx context.Context, p *portal, statement *sql.Copy) (int64, error) {
	c.socket.unwatch() // this goroutine reads now, and so notices a client that is gone
	woken := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(woken)
		_ = c.socket.SetReadDeadline(time.Now()) // the read of a closed socket has ended too
	})
	defer func() {
		if !stop() {
			<-woken
			_ = c.socket.SetReadDeadline(time.Time{}) // as above
		}
	}()
	return c.copyFrom(ctx, p, &copySource{Copy: statement})
}

// copyFrom has the engine write the rows of a source.
func (c *conn) copyFrom(ctx context.Context, p *portal, in *copySource) (int64, error) {
	in.c, in.ctx, in.mark, in.input = c, ctx, c.message.Used(), c.input(p.plan)
	in.memory.Open(ctx, nil)
	defer func() {
		in.memory.Reset()
		p.params.Rows = nil
	}()
	in.reader = copyformat.NewReader(in.Format, in, in.reserve)
	for _, t := range in.Types {
		in.oids = append(in.oids, oidOf(t))
	}
	p.params.Rows = in.next
	res, err := c.state.Run(ctx, p.plan, &p.params)
	if err != nil {
		return 0, in.place(err)
	}
	count, err := vectors(res)
	if err != nil {
		return 0, err
	}
	return count[0].I[0], nil
}

// copySource turns the client's CopyData messages into rows of values.
type copySource struct {
	*sql.Copy
	c      *conn
	ctx    context.Context
	reader *copyformat.Reader
	oids   []uint32
	input  eval.Input
	memory budget.Meter // of the reader, and of the row at hand
	held   int          // of memory, by the reader
	mark   int          // of conn.message, without CopyData

	begun, done bool
	data        []byte // the unread part of the last message
	column      string // whose value is being decoded
}

func (s *copySource) reserve(bytes int) error {
	s.held += bytes
	return plan.MemoryError(s.memory.Charge(bytes))
}

// Read implements io.Reader.
func (s *copySource) Read(p []byte) (int, error) {
	for len(s.data) == 0 {
		if s.done {
			return 0, io.EOF
		}
		if err := s.receive(); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.data)
	s.data = s.data[n:]
	return n, nil
}

func (s *copySource) receive() error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	s.c.message.ReleaseTo(s.mark)
	m, err := s.c.Receive()
	if err != nil {
		if s.ctx.Err() != nil {
			return context.Cause(s.ctx)
		}
		err = sqlstate.Errorf("08P01", "cannot read the data of COPY: %v", err)
		s.c.complain("FATAL", err)
		s.c.broken = errors.Join(err, s.c.flush()) // the stream cannot be followed any more
		return err
	}
	switch m := m.(type) {
	case *pgproto3.CopyData:
		s.data = m.Data
	case *pgproto3.CopyDone:
		s.done = true
	case *pgproto3.CopyFail:
		return sqlstate.Errorf("57014", "COPY from stdin failed: %.1000s", m.Message)
	case *pgproto3.Flush, *pgproto3.Sync: // clients send them before they know that the statement is a COPY
	default:
		return sqlstate.Errorf("08P01", "unexpected message %T during COPY from stdin", m)
	}
	return nil
}

// next is exec.Params.Rows. The client is asked for data at its first call, when the permissions have been checked.
func (s *copySource) next() ([][]byte, error) {
	format := int16(pgproto3.TextFormat)
	if s.Format.Binary {
		format = pgproto3.BinaryFormat
	}
	if !s.begun {
		_, each := copyFormat(s.Format)
		s.begun = true
		s.c.Send(&pgproto3.CopyInResponse{OverallFormat: byte(format), ColumnFormatCodes: each})
		if err := s.c.flush(); err != nil {
			return nil, err
		}
	}
	s.memory.ReleaseTo(s.held)
	fields, err := s.reader.Next()
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(fields))
	for i, field := range fields {
		s.column = s.Columns[i].Name
		if values[i], err = s.value(i, field, format); err != nil {
			return nil, err
		}
	}
	s.column = ""
	return values, nil
}

// value converts a field to what its column stores.
func (s *copySource) value(i int, field []byte, format int16) ([]byte, error) {
	if field == nil {
		return nil, nil
	}
	t, column := s.Types[i], s.Columns[i]
	if err := s.memory.Charge(types.ParseBytes(t, field)); err != nil {
		return nil, plan.MemoryError(err)
	}
	value, err := decodeIn(field, s.oids[i], format, t, s.input)
	if err != nil {
		return nil, sqlstate.Default(map[int16]string{pgproto3.TextFormat: "22P02", pgproto3.BinaryFormat: "22P03"}[format], err)
	}
	if plan.NeedsExactTimes(s.Table, column) {
		if err := checkExactTime(column.Name, field, s.oids[i], format, t, s.input); err != nil {
			return nil, err
		}
	}
	if column.HasLimit() { // the write does this too, but its error would not name the column
		value, err = column.Fit(value)
	}
	return value, plan.FitError(err)
}

// place adds the line and column to an error that is about the data.
func (s *copySource) place(err error) error {
	e, ok := errors.AsType[*wire.Error](err)
	if !ok || e.Code != wire.CodeInvalid || s.reader.Line == 0 || e.State == sqlstate.UniqueViolation { // found after later lines were read
		return err
	}
	where := fmt.Sprintf("COPY %s, line %d", s.Table.Name, s.reader.Line)
	if s.column != "" {
		where += ", column " + s.column
	}
	placed := *e
	placed.Message, placed.Reason = where+": "+e.Message, 0 // without a SQLSTATE of its own, it has that of its code
	return &placed
}
