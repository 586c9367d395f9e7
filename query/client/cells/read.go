package cells

import (
	"bytes"
	"context"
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
	s      *session.Session
	t      *Table
	fields string
	typed  bool                                                    // fields has the typed JSON of json columns: see withItemTypes
	Paged  func(ctx context.Context, rows int, took time.Duration) // if set, told of each page; it may wait
	Adjust func(*Row)                                              // if set, it may change each row that is read

	Complete func(context.Context, []Row) error // if set, it follows Adjust, and may send requests of its own

	AgainAt func() uint16 // if set, it returns the consistency level of Again, or 0 for the session's

	bindings wire.Bindings
	markers  bool  // fields ends with MarkerSelectors
	hidden   []int // columns: see Hides
}

// NewReader makes one. The table may be another cluster's, if it has the same columns here.
func NewReader(ctx context.Context, s *session.Session, t *Table) (*Reader, error) {
	r := &Reader{s: s, t: t, typed: slices.ContainsFunc(t.Columns, func(c Column) bool { return c.JSON })}
	var timed []int
	for i := len(t.Key(true)); i < len(t.Columns) && !t.Counter; i++ {
		timed = append(timed, i)
	}
	if err := r.findHidden(ctx, timed); err != nil {
		return nil, err
	}
	for {
		r.fields = r.selectors()
		_, err := s.Prepare(ctx, "SELECT "+r.fields+" FROM "+t.String())
		if !refused(err) || !r.typed {
			return r, err
		}
		r.typed = false // a release from before item tables, or a column that is text in this cluster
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
	for i := len(t.Key(true)); i < len(t.Columns); i++ {
		c := &t.Columns[i]
		name := types.QuoteName(c.Name)
		if all = append(all, name); !t.Counter && !r.Hides(i) {
			all = append(all, timeSelectors(c)...)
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

// decoder turns the rows of consecutive answers into Rows.
type decoder struct {
	*Reader
	partition    [][]byte // the key of the last row's
	row, statics Row      // being decoded; their Cells are used again
	cells        slab[Cell]
	keys         slab[[]byte]
}

// decode appends what one row of an answer says: of the first of a partition also its statics.
func (r *decoder) decode(out []Row, values [][]byte, read int64) ([]Row, error) {
	t, row, statics := r.t, &r.row, &r.statics
	keys := len(t.Key(true))
	token, key := types.Int64(values[keys]), r.keys.clone(values[:t.partition])
	*row = Row{Token: token, Key: key, Read: read, Cells: row.Cells[:0]}
	*statics = Row{Token: token, Key: key, Read: read, Cells: statics.Cells[:0], Statics: true}
	at := keys + 1
	for i := keys; i < len(t.Columns); i++ {
		c := &t.Columns[i]
		into := row
		if c.Kind == Static {
			into = statics
		}
		var value, times, ttls []byte
		if value, at = values[at], at+1; !t.Counter && !r.Hides(i) {
			times, ttls, at = values[at], values[at+1], at+2
		}
		if r.typed && c.JSON {
			var err error
			if value, err = withItemTypes(value, values[at]); err != nil {
				return nil, fmt.Errorf("%s: column %s: %w", t, c.Name, err)
			}
			at++
		}
		var few [2][4]int64
		first := len(into.Cells)
		into.Add(t, i, value, Times(few[0][:0], c.many(), times), endsOf(few[1][:0], c.many(), ttls, read))
		for n := first; n < len(into.Cells); n++ {
			into.Cells[n].Guessed = times == nil && !t.Counter
		}
	}
	if r.markers {
		row.Marker = markerOf(values[at], values[at+1], read)
	}
	if t.clustering > 0 && values[t.partition] != nil { // else the partition has nothing but statics
		row.Clustering = r.keys.clone(values[t.partition:keys])
	}
	if r.Adjust != nil {
		r.Adjust(row)
		r.Adjust(statics)
	}
	if !slices.EqualFunc(r.partition, key, bytes.Equal) {
		r.partition = key
		if len(statics.Cells) > 0 {
			out = r.appendCopy(out, statics)
		}
	}
	if t.clustering == 0 || row.Clustering != nil {
		out = r.appendCopy(out, row)
	}
	return out, nil
}

func (r *decoder) appendCopy(out []Row, row *Row) []Row {
	out = append(out, *row)
	out[len(out)-1].Cells = r.cells.clone(row.Cells)
	return out
}

// Again reads a row once more, by its key; nil: it isn't there.
func (r *Reader) Again(ctx context.Context, like *Row) (*Row, error) {
	st := session.Statement{Values: slices.Clone(like.Key)}
	if !like.Statics {
		st.Values = append(st.Values, like.ClusteringPrefix()...)
	}
	st.CQL = "SELECT " + r.fields + " FROM " + r.t.String() + r.t.whereEqual(r.t.Columns[:len(st.Values)])
	short := len(st.Values) < len(r.t.Key(true))
	if like.Statics || short {
		st.CQL += " LIMIT 1"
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
		if rows, err = (&decoder{Reader: r}).decode(rows, res.Row(), read); err != nil {
			return nil, err
		}
	}
	if r.Complete != nil && !like.Statics {
		if err := r.Complete(ctx, rows); err != nil {
			return nil, err
		}
	}
	for i := range rows {
		if rows[i].Statics == like.Statics && (like.Statics || !short || len(rows[i].ClusteringPrefix()) == len(like.ClusteringPrefix())) {
			return &rows[i], res.Err()
		}
	}
	return nil, res.Err()
}

// where names a row, or a partition.
func (t *Table) where(row bool) string { return t.whereEqual(t.Key(row)) }

// whereOf names a row or its statics. With COMPACT STORAGE, a row's key may be a prefix of the primary key.
func (t *Table) whereOf(at *Row) string { return t.whereEqual(t.Columns[:len(at.keys(nil))]) }

func (t *Table) whereEqual(columns []Column) string {
	var all []string
	for _, c := range columns {
		value := "?"
		if t.strict && c.Kind == PartitionKey && c.Type.Kind == types.Decimal { // a plain = would take 1.0 for 1.00
			value = "blobAsDecimal(?)"
		}
		all = append(all, types.QuoteName(c.Name)+" = "+value)
	}
	return " WHERE " + strings.Join(all, " AND ")
}
