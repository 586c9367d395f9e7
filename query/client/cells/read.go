package cells

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Reader reads rows of one table from one cluster.
type Reader struct {
	Guesses bool // the server tells no write time and TTL of elements, as Cassandra before 5: they get those of the row's newest other cell

	s      *session.Session
	t      *Table
	fields string
	typed  bool                                                    // fields has the typed JSON of json columns: see withItemTypes
	Paged  func(ctx context.Context, rows int, took time.Duration) // if set, told of each page; it may wait
	Adjust func(*Row)                                              // if set, it may change each row that is read

	Complete func(context.Context, []Row) error // if set, it follows Adjust, and may send requests of its own

	AgainAt func() uint16 // if set, it returns the consistency level of Again, or 0 for the session's

	bindings wire.Bindings
	markers  bool // fields ends with MarkerSelectors
}

// NewReader makes one. The table may be another cluster's, if it has the same columns here.
func NewReader(ctx context.Context, s *session.Session, t *Table) (*Reader, error) {
	r := &Reader{s: s, t: t, typed: slices.ContainsFunc(t.Columns, func(c Column) bool { return c.JSON })}
	for {
		r.fields = r.selectors()
		_, err := s.Prepare(ctx, "SELECT "+r.fields+" FROM "+t.String())
		switch e, ok := errors.AsType[*wire.Error](err); {
		case !ok || e.Code != wire.CodeInvalid && e.Code != wire.CodeSyntax || r.Guesses:
			return r, err
		case r.typed: // a release from before item tables, or a column that is text in this cluster
			r.typed = false
		default:
			r.Guesses = true
		}
	}
}

// selectors are the primary key, the token, and of each other column its value, write time and time to live.
func (r *Reader) selectors() string {
	t := r.t
	var all []string
	for _, c := range t.Key(true) {
		all = append(all, types.QuoteName(c.Name))
	}
	all = append(all, t.token())
	for _, c := range t.Columns[len(t.Key(true)):] {
		name := types.QuoteName(c.Name)
		if all = append(all, name); !t.Counter && (!r.Guesses || !c.many()) {
			all = append(all, "writetime("+name+")", "ttl("+name+")")
		}
		if r.typed && c.JSON {
			all = append(all, "to_dynamodb_json("+name+")")
		}
	}
	return strings.Join(all, ", ")
}

func (t *Table) token() string {
	var names []string
	for _, c := range t.Key(false) {
		names = append(names, types.QuoteName(c.Name))
	}
	return "token(" + strings.Join(names, ", ") + ")"
}

// fetchPage is Session.Page or Session.TryPage.
type fetchPage func(context.Context, *session.Statement, wire.Params) (*wire.Result, error)

func (r *Reader) ask(ctx context.Context, fetch fetchPage, st *session.Statement, p wire.Params) (*wire.Result, int64, error) {
	now := time.Now().Unix()
	if r.s.TellsNow() {
		p.HasNow, p.NowInSeconds = true, int32(now)
	}
	res, err := fetch(ctx, st, p)
	if err == nil && !r.bindings.Agree(res.Payload[wire.PayloadBindings]) {
		return nil, now, fmt.Errorf("the columns of %s changed while its rows were read: run the command again", r.t)
	}
	return res, now, err
}

// decode appends what one row of an answer says: of the first of a partition also its statics.
func (r *Reader) decode(out []Row, values [][]byte, read int64, partition *[][]byte) ([]Row, error) {
	t := r.t
	keys := len(t.Key(true))
	row := Row{Token: types.Int64(values[keys]), Key: append([][]byte(nil), values[:t.partition]...), Read: read}
	statics := row
	statics.Statics = true
	at := keys + 1
	for i := keys; i < len(t.Columns); i++ {
		c := &t.Columns[i]
		into := &row
		if c.Kind == Static {
			into = &statics
		}
		switch {
		case t.Counter || r.Guesses && c.many():
			into.Add(t, i, values[at], nil, nil)
			at++
		default:
			var few [2][4]int64
			value, times, ttls := values[at], values[at+1], values[at+2]
			if at += 3; r.typed && c.JSON {
				var err error
				if value, err = withItemTypes(value, values[at]); err != nil {
					return nil, fmt.Errorf("%s: column %s: %w", t, c.Name, err)
				}
				at++
			}
			into.Add(t, i, value, Times(few[0][:0], c.many(), times), endsOf(few[1][:0], c.many(), ttls, read))
		}
	}
	if r.markers {
		row.Marker = markerOf(values[at], values[at+1], read)
	}
	if r.Guesses {
		row.guess(t)
		statics.guess(t)
	}
	if t.clustering > 0 && values[t.partition] != nil { // else the partition has nothing but statics
		row.Clustering = append([][]byte(nil), values[t.partition:keys]...)
	}
	if r.Adjust != nil {
		r.Adjust(&row)
		r.Adjust(&statics)
	}
	if !slices.EqualFunc(*partition, row.Key, bytes.Equal) {
		*partition = row.Key
		if len(statics.Cells) > 0 {
			out = append(out, statics)
		}
	}
	if t.clustering == 0 || row.Clustering != nil {
		out = append(out, row)
	}
	return out, nil
}

// Again reads a row once more, by its key; nil: it isn't there.
func (r *Reader) Again(ctx context.Context, like *Row) (*Row, error) {
	st := session.Statement{CQL: "SELECT " + r.fields + " FROM " + r.t.String() + r.t.where(!like.Statics), Values: append([][]byte(nil), like.Key...)}
	if like.Statics {
		st.CQL += " LIMIT 1"
	} else {
		st.Values = append(st.Values, like.Clustering...)
	}
	var p wire.Params
	if r.AgainAt != nil {
		p.Consistency = r.AgainAt()
	}
	res, read, err := r.ask(ctx, r.s.Page, &st, p)
	if err != nil {
		return nil, err
	}
	var rows []Row
	for res.Next() {
		var none [][]byte
		if rows, err = r.decode(rows, res.Row(), read, &none); err != nil {
			return nil, err
		}
	}
	if r.Complete != nil && !like.Statics {
		if err := r.Complete(ctx, rows); err != nil {
			return nil, err
		}
	}
	for i := range rows {
		if rows[i].Statics == like.Statics {
			return &rows[i], res.Err()
		}
	}
	return nil, res.Err()
}

// where names a row, or a partition.
func (t *Table) where(row bool) string {
	var all []string
	for _, c := range t.Key(row) {
		all = append(all, types.QuoteName(c.Name)+" = ?")
	}
	return " WHERE " + strings.Join(all, " AND ")
}
