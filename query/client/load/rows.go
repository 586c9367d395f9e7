package load

import (
	"cmp"
	"io"
	"sort"
	"sync"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// row is one row of the input on its way.
type row struct {
	number, line int64
	raw          string
	values       [][]byte // by marker
	unset        []bool
	null         []bool // the file has a null there, and does not just lack the column
	size         int    // bytes of the values
}

// reject is a row that isn't written, with its reason.
type reject struct {
	number, line int64
	raw          string
	column       string
	value        string
	reason       string
}

// because is the reason with its column.
func (j *reject) because() string {
	if j.column == "" {
		return j.reason
	}
	return j.column + ": " + j.reason
}

// rowSource gives rows, converted. Of row and reject one is set; io.EOF at the end.
type rowSource interface {
	// begin says what the fields map to. header is the raw line for the rejects file, or empty.
	begin(all []column) (columns []column, header string, err error)
	// use sets the types of the markers, and decides by the file's values how they are read.
	use(types []*types.Type) error
	next() (*row, *reject, error)
	// numbered adds a column for the number of the row, after begin.
	numbered(c column) []column
	// extend adds a column that the source leaves unset, after begin.
	extend(c column) []column
	beforeWait(func())
	note() string // what is to be told at the end, or ""
}

func newSource(o *Options, f *formats.File) rowSource {
	if f.Format == formats.NDJSON {
		return &jsonSource{o: o, file: f}
	}
	if f.Format == formats.Parquet {
		return &parquetSource{o: o, file: f}
	}
	return &csvSource{converter: converter{o: o}, file: f}
}

var releasedRows sync.Pool

// newRow makes a row without values. The marker after the columns is the timestamp's.
func newRow(number, line int64, raw string, columns int) *row {
	w, _ := releasedRows.Get().(*row)
	if w == nil || len(w.null) != columns {
		flags := make([]bool, 2*columns+1)
		w = &row{values: make([][]byte, columns+1), null: flags[:columns], unset: flags[columns:]}
	}
	w.number, w.line, w.raw = number, line, raw
	for i := range columns {
		w.unset[i] = true
	}
	return w
}

// release lets newRow use a row again.
func (w *row) release() {
	clear(w.values)
	clear(w.null)
	w.raw, w.size = "", 0
	releasedRows.Put(w)
}

func (w *row) set(marker int, value []byte) {
	w.values[marker], w.unset[marker] = value, false
	w.size += len(value)
}

// memory estimates the bytes that a row holds until it is acknowledged.
func (w *row) memory() int {
	const perValue = 26 // a slice and two bools
	return w.size + len(w.raw) + perValue*len(w.values)
}

// count sets the row's number, if the table has a column for it.
func (w *row) count(marker int) {
	if marker > 0 {
		w.set(marker, types.AppendInt64(nil, w.number))
	}
}

// onlyStatics reports whether a row tells nothing but what a partition has once: it has no clustering key.
func (w *row) onlyStatics(columns []column) bool {
	clustering, statics := false, false
	for i, c := range columns {
		switch {
		case c.kind == "times":
		case c.kind == "clustering":
			clustering = true
			if !w.unset[i] {
				return false
			}
		case c.kind == "static":
			statics = statics || !w.unset[i]
		case (c.kind == "partition_key") == w.unset[i]: // a key without a value, or a value that a row should have
			return false
		}
	}
	return clustering && statics
}

// missingKey finds a key column without a value.
func (w *row) missingKey(columns []column) (string, bool) {
	if w.onlyStatics(columns) {
		return "", false
	}
	for i, c := range columns {
		if c.isKey() && w.unset[i] && (c.kind != optionalClustering || w.hasClusteringAfter(columns, c)) {
			return c.name, true
		}
	}
	return "", false
}

func (w *row) hasClusteringAfter(columns []column, earlier column) bool {
	for i, c := range columns {
		if c.isClustering() && c.position > earlier.position && !w.unset[i] {
			return true
		}
	}
	return false
}

// lacksClustering reports whether a valid row has only static columns, or only a prefix of the primary key.
func (w *row) lacksClustering(columns []column) bool {
	for i, c := range columns {
		if c.isClustering() && w.unset[i] {
			return true
		}
	}
	return false
}

func (w *row) reject(column, value, reason string) *reject {
	return &reject{w.number, w.line, w.raw, column, value, reason}
}

// csvSource reads CSV and TSV.
type csvSource struct {
	converter
	file     *formats.File
	rows     *formats.Rows
	evidence *formats.Study // goes on during the load, to verify the readings; nil if it has seen every row
	ahead    lookahead
	keyless  bool // the loader provides the key
}

func (s *csvSource) numbered(c column) []column {
	s.counter = len(s.layout.columns)
	return s.extend(c)
}

func (s *csvSource) extend(c column) []column {
	s.layout.columns, s.keyless = append(s.layout.columns, c), true
	return s.layout.columns
}

func (s *csvSource) beforeWait(f func()) { s.rows.BeforeWait(f) }

func (s *csvSource) note() string { return s.rows.Note() }

// use studies the sample, and all of a large file where its other rows could change what is decided.
func (s *csvSource) use(t []*types.Type) error {
	study := formats.NewStudy(s.layout.studied(t), s.o.given())
	err := s.study(study, s.file.Sample())
	if !s.file.Whole() {
		s.evidence = study
	}
	if err == nil && study.Open() && !s.file.Whole() {
		rows, done, again := s.file.Again()
		if err = again; rows != nil {
			study, s.evidence = formats.NewStudy(s.layout.studied(t), s.o.given()), nil
			err = s.study(study, rows)
			done()
		}
	}
	if err != nil {
		return err
	}
	if s.readings, err = study.Decide(s.file); err != nil {
		return err
	}
	s.rows, s.ahead.source = s.file.Rows(), s
	return nil
}

func (s *csvSource) study(study *formats.Study, rows *formats.Rows) error {
	for {
		rec, err := rows.Read()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case rec.Bad == "":
			study.Row(rec, s.layout.bind)
		}
	}
}

func (s *csvSource) begin(all []column) ([]column, string, error) {
	fields := s.file.Names
	if len(fields) == 0 {
		for _, c := range all {
			fields = append(fields, c.name)
		}
		s.file.Names = fields
	}
	var derived []string
	if s.o.Derive != nil {
		derived, s.derive = s.o.Derive(fields)
	}
	var err error
	if s.layout, err = arrange(all, fields, derived, s.o.SkipUnknown); err != nil {
		return nil, "", err
	}
	return s.layout.columns, s.file.Header, nil
}

func (s *csvSource) read() (*formats.Record, error) {
	rec, err := s.rows.Read()
	if err != nil {
		return nil, err
	}
	if s.evidence != nil {
		s.evidence.Row(rec, s.layout.bind)
	}
	return rec, nil
}

func (s *csvSource) next() (*row, *reject, error) {
	c, err := s.ahead.take(s.file)
	if err == io.EOF && s.evidence != nil {
		err = cmp.Or(s.evidence.Verify(s.file, s.readings), err)
	}
	if err != nil {
		return nil, nil, err
	}
	if c.record.Aside.Kind != "" {
		return s.setAside(&c.record, c.row, c.bad)
	}
	return c.row, c.bad, nil
}

// group is rows of one partition that may go into one request.
type group struct {
	rows []*row
	size int
}

// groups collects rows by partition.
type groups struct {
	keys    []int // markers of the partition key
	index   map[string]*group
	order   []*group
	rows    int
	size    int
	scratch []byte
}

func newGroups(columns []column) *groups {
	g := &groups{index: map[string]*group{}}
	for i, c := range columns {
		if c.kind == "partition_key" {
			g.keys = append(g.keys, i)
		}
	}
	sort.Slice(g.keys, func(i, j int) bool { return columns[g.keys[i]].position < columns[g.keys[j]].position })
	return g
}

// add puts a row into its group. It gives the group that has become full by it, or nil.
func (g *groups) add(w *row, most int) *group {
	key := g.scratch[:0]
	for _, i := range g.keys {
		key = types.AppendElement(key, w.values[i])
	}
	g.scratch = key
	of := g.index[string(key)]
	var full *group
	if of != nil && (len(of.rows) >= most || of.size+w.size > MaxBatchBytes) {
		full = &group{rows: of.rows, size: of.size}
		g.rows -= len(of.rows)
		for _, sent := range of.rows {
			g.size -= sent.memory()
		}
		of.rows, of.size = nil, 0
	}
	if of == nil {
		of = &group{}
		g.index[string(key)] = of
		g.order = append(g.order, of)
	}
	of.rows = append(of.rows, w)
	of.size += w.size
	g.rows++
	g.size += w.memory()
	return full
}

// take gives all groups and forgets them.
func (g *groups) take() []*group {
	all := g.order
	g.order, g.rows, g.size = nil, 0, 0
	clear(g.index)
	return all
}
