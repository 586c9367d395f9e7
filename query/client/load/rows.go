package load

import (
	"cmp"
	"io"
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
	null         []bool // the file has a null there, and does not just lack the column; or the value is a DEFAULT
	size         int    // bytes of the values
}

// rowSource gives rows, converted. Of row and reject one is set; io.EOF at the end.
type rowSource interface {
	// begin says what the fields map to. header is the raw line for the rejects file, or empty.
	begin(all []column) (columns []column, header string, err error)
	// use sets the types of the markers, and decides by the file's values how they are read.
	use(types []*types.Type) error
	next() (*row, *Reject, error)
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
func newRow(line int64, raw string, columns int) *row {
	w, _ := releasedRows.Get().(*row)
	if w == nil || len(w.null) != columns {
		flags := make([]bool, 2*columns+1)
		w = &row{values: make([][]byte, columns+1), null: flags[:columns], unset: flags[columns:]}
	}
	w.line, w.raw = line, raw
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

func (w *row) reject(column, value, reason string) *Reject {
	return &Reject{w.number, w.line, column, value, reason, w.raw}
}

// csvSource reads CSV and TSV.
type csvSource struct {
	converter
	file     *formats.File
	rows     *formats.Rows
	evidence *formats.Study // goes on during the load, to verify the readings; nil if it has seen every row
	ahead    lookahead
}

func (s *csvSource) extend(c column) []column {
	s.layout.columns = append(s.layout.columns, c)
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
	if len(s.file.Names) == 0 {
		s.file.Names = columnNames(all)
	}
	fields := s.file.Names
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

func (s *csvSource) next() (*row, *Reject, error) {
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

// window collects rows by the hashes of their partitions, in the order of the partitions' first rows.
type window struct {
	batches     [][]*row
	open        map[uint64][2]int // the index of a partition's last batch, and the bytes of its values
	rows, bytes int
}

func (g *window) add(w *row, partition uint64, mostRows int) {
	if g.open == nil {
		g.open = map[uint64][2]int{}
	}
	last, ok := g.open[partition]
	if !ok || len(g.batches[last[0]]) >= mostRows || last[1]+w.size > MaxBatchBytes {
		last, g.batches = [2]int{len(g.batches), 0}, append(g.batches, nil)
	}
	g.batches[last[0]], g.open[partition] = append(g.batches[last[0]], w), [2]int{last[0], last[1] + w.size}
	g.rows, g.bytes = g.rows+1, g.bytes+w.memory()
}
