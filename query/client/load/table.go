package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// column of the table.
type column struct {
	name     string
	kind     string // partition_key, clustering, static, regular; or times or optionalClustering
	position int32
	unique   bool // it is part of a unique index
	sqlType  string
	salt     uint64 // of its values' hashes
}

// optionalClustering is the kind of a clustering column that a row may lack: see allowKeyPrefixes.
const optionalClustering = "clustering, optional"

func (c column) isClustering() bool { return c.kind == "clustering" || c.kind == optionalClustering }

func (c column) isKey() bool { return c.kind == "partition_key" || c.isClustering() }

// tableColumns asks for a table's columns: partition key, clustering, then the others by name, as SELECT * has them.
func (l *loader) tableColumns(ctx context.Context, conn Conn) ([]column, error) {
	rows, err := l.schemaRows(ctx, conn, "SELECT column_name, kind, position, type FROM system_schema.columns")
	if err != nil {
		return nil, fmt.Errorf("%w %s: reading its columns: %w", ErrTable, l.name, err)
	}
	var columns []column
	for _, row := range slices.DeleteFunc(rows, func(row [][]byte) bool { return len(row) != 4 }) {
		l.counters = l.counters || string(row[3]) == "counter"
		columns = append(columns, column{name: string(row[0]), kind: string(row[1]), position: types.Int32(row[2])})
	}
	if len(columns) == 0 {
		return nil, fmt.Errorf("%w %s: %w", ErrTable, l.name, errNoTable)
	}
	rank := func(c column) int32 {
		return map[string]int32{"partition_key": c.position - 2<<16, "clustering": c.position - 1<<16}[c.kind]
	}
	slices.SortFunc(columns, func(a, b column) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.name, b.name)) })
	return columns, nil
}

// schemaRows returns the table's rows in a system table.
func (l *loader) schemaRows(ctx context.Context, conn Conn, query string) ([][][]byte, error) {
	return queryRows(ctx, conn, 1, query+" WHERE keyspace_name = ? AND table_name = ?", []byte(l.keyspace), []byte(l.table))
}

func queryRows(ctx context.Context, conn Conn, consistency uint16, query string, values ...[]byte) ([][][]byte, error) {
	res, err := conn.Query(ctx, query, &wire.Params{Consistency: consistency, Values: values})
	if err != nil {
		return nil, err
	}
	return res.All()
}

// allowKeyPrefixes marks the clustering columns after the first as optional, if a row's key may be a prefix of the
// primary key. Only COMPACT STORAGE allows that, and nodedb's schema tables don't show it, so the server is asked to
// prepare such a write. Uploads can't write such a row.
func (l *loader) allowKeyPrefixes(ctx context.Context, conn Conn, all []column) error {
	isLater := func(c column) bool { return c.kind == "clustering" && c.position > 0 }
	short := slices.DeleteFunc(slices.Clone(all), isLater)
	values := slices.DeleteFunc(slices.Clone(all), column.isKey)
	isStatic := len(values) == 1 && values[0].kind == "static"
	hasDefault := func(c column) bool { return isLater(c) && l.defaults[c.name] != "" }
	if l.o.lent || len(short) == len(all) || len(values) > 1 || isStatic || slices.ContainsFunc(all, hasDefault) {
		return nil
	}
	probe := l.newStatement(short, nil).cql
	if l.counters {
		var keys []string
		for _, c := range slices.DeleteFunc(short, func(c column) bool { return !c.isKey() }) {
			keys = append(keys, quote(c.name)+" = ?")
		}
		probe = fmt.Sprintf("UPDATE %s.%s SET %[3]s = %[3]s + 1 WHERE %s", quote(l.keyspace), quote(l.table),
			quote(values[0].name), strings.Join(keys, " AND "))
	}
	switch _, err := conn.Prepare(ctx, probe); {
	case err != nil && session.Passing(err):
		return fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
	case err == nil:
		for i := range all {
			if isLater(all[i]) {
				all[i].kind = optionalClustering
			}
		}
	}
	return nil
}

// statement is the INSERT of a load and what its markers are.
type statement struct {
	cql     string
	columns []column      // of the markers, in order; the last marker is the timestamp
	types   []*types.Type // of the markers, without the timestamp

	exists  error // with IF NOT EXISTS instead of the timestamp, the reason for a row that is not applied
	scratch []byte
}

// newStatement returns the INSERT of some columns. A strict table requires USING UPSERT to overwrite a row, as one that
// is sent again after a timeout does, and to take values for columns that are GENERATED ALWAYS.
func (l *loader) newStatement(columns []column, exists error) *statement {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = quote(c.name)
	}
	var using, clauses []string
	if l.o.TTL > 0 {
		using = append(using, fmt.Sprintf("TTL %d", l.o.TTL))
	}
	if exists != nil {
		clauses = append(clauses, "IF NOT EXISTS")
	} else {
		using = append(using, "TIMESTAMP ?")
	}
	if l.strict {
		using = append(using, "UPSERT")
	}
	if using != nil {
		clauses = append(clauses, "USING "+strings.Join(using, " AND "))
	}
	cql := fmt.Sprintf("INSERT INTO %s.%s (%s) VALUES (%s) %s", quote(l.keyspace), quote(l.table),
		strings.Join(names, ", "), strings.TrimSuffix(strings.Repeat("?, ", len(names)), ", "), strings.Join(clauses, " "))
	return &statement{cql: cql, columns: columns, exists: exists}
}

// markers counts the bind parameters.
func (s *statement) markers() int {
	if s.exists != nil {
		return len(s.columns)
	}
	return len(s.columns) + 1
}

// adopt takes the markers' types from a node that prepared the statement.
func (s *statement) adopt(p *wire.Prepared) error {
	if len(p.Markers) != s.markers() {
		return fmt.Errorf("%w: the node reports %d bind parameters in %q, expected %d",
			ErrTable, len(p.Markers), s.cql, s.markers())
	}
	s.types = make([]*types.Type, len(s.columns))
	for i := range s.columns {
		s.types[i] = p.Markers[i].Type
	}
	return nil
}

// layout says where each field of a record goes.
type layout struct {
	names   []string // of the fields, for messages
	columns []column // of the statement, in the order of its markers
	bind    []int    // of each field: its marker, or -1
	derived []int    // of each derived value: its marker, or -1
}

// arrange matches the names of fields, and of derived columns, with the table's columns.
func arrange(all []column, fields, derived []string, skipUnknown bool) (*layout, error) {
	a := &layout{names: fields, bind: make([]int, len(fields)), derived: make([]int, len(derived))}
	marker, known := map[string]int{}, namesOf(all)
	place := func(name string) (int, error) {
		i, ok := known.Find(name)
		if !ok {
			if skipUnknown || name == "" || name == "-" {
				return -1, nil
			}
			return -1, fmt.Errorf("%w: the table has no column %.200q; its columns are %s. --skip-unknown ignores "+
				"fields that have no column", ErrTable, name, strings.Join(columnNames(all), ", "))
		}
		c := all[i]
		if _, again := marker[c.name]; again {
			return -1, fmt.Errorf("%w: the column %q is given twice", ErrTable, name)
		}
		marker[c.name] = len(a.columns)
		a.columns = append(a.columns, c)
		return len(a.columns) - 1, nil
	}
	var err error
	replaced := map[string]bool{}
	for i, name := range derived {
		if a.derived[i], err = place(name); err != nil {
			return nil, err
		}
		replaced[name] = true
	}
	for i, name := range fields {
		if a.bind[i] = -1; replaced[name] {
			continue
		}
		if a.bind[i], err = place(name); err != nil {
			return nil, err
		}
	}
	return a, a.checkKey(all)
}

// studied gives the columns with the types of their markers.
func (a *layout) studied(t []*types.Type) []formats.Column {
	all := make([]formats.Column, len(a.columns))
	for i, c := range a.columns {
		all[i] = formats.Column{Name: c.name, Type: t[i]}
	}
	return all
}

func (a *layout) checkKey(all []column) error {
	given := columnNames(a.columns)
	isFine := func(c column) bool { return !c.isKey() || slices.Contains(given, c.name) }
	missing := columnNames(slices.DeleteFunc(slices.Clone(all), isFine))
	if len(missing) > 0 {
		advice := ""
		if len(missing) == 1 && strings.TrimRight(missing[0], "_") == "row" { // as Create made it before 0.8.0
			advice = ". To have further rows numbered, run SET language = 'sql'; ALTER TABLE … ALTER COLUMN " +
				quote(missing[0]) + " ADD GENERATED BY DEFAULT AS IDENTITY"
		}
		return fmt.Errorf("%w: the input has no field for the primary key column %s; its fields are %s%s",
			ErrTable, strings.Join(missing, ", "),
			strings.Join(a.names, ", "), advice)
	}
	return nil
}

func namesOf(all []column) *formats.Names { return formats.NewNames(columnNames(all)) }

func columnNames(all []column) (names []string) {
	for _, c := range all {
		names = append(names, c.name)
	}
	return names
}

var errNoTable = errors.New("the table does not exist; --create creates it")

// errNull says that a key column has no value.
var errNull = errors.New("a primary key column cannot be null")
