package session

import (
	"iter"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/wire"
)

// maxWarnings bounds the warnings of later pages that a Pager passes on.
const maxWarnings = 16

const schemaChanged = "The schema changed while the rows were read, and this server does not report which columns " +
	"it returns. If columns of this table were renamed, values may be under the wrong names: run the command again"

// Pager reads the pages of the statements that write to one output, and keeps their columns fixed. It is safe for
// concurrent use.
type Pager struct {
	// Named says that the output names the columns in each row, so that a row may lack the last ones.
	Named bool
	// Ranges says that the statements read the token ranges of a table. Their warnings are not for the user.
	Ranges bool
	// Query reads system tables, to notice changed columns if the server sends no column ids.
	Query func(cql string) (*wire.Result, error)
	// Warn gets each distinct warning once. Any page may overflow a sum, or lose the snapshot.
	Warn func(string)

	bindings wire.Bindings

	watch   sync.Once
	version string // of the schema, at the first page without column ids

	mu     sync.Mutex
	warned []string
}

// Page is a page of a result, whose rows have the columns of the output.
type Page struct {
	*wire.Result
	First bool

	projection *projection
}

// Row returns the current row, which is valid until Next. Call it only once for each row.
func (p Page) Row() [][]byte { return p.projection.project(p.Result.Row()) }

// Columns returns the output's columns with the page's types, which have the fields that ALTER TYPE has added since.
func (p Page) Columns() []wire.Column { return p.projection.pageColumns() }

// Fetch returns the page at a paging state, which is nil for the first page.
type Fetch func(state []byte) (*wire.Result, error)

// Pages yields the pages of a statement. An error, also one in decoding a page's rows, is the last item.
// The output has the given columns, or for nil those of the first page.
func (p *Pager) Pages(columns []wire.Column, fetch Fetch) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		if err := p.read(columns, fetch, yield); err != nil {
			yield(Page{}, err)
		}
	}
}

func (p *Pager) read(columns []wire.Column, fetch Fetch, yield func(Page, error) bool) error {
	fixed := &projection{Pager: p, Columns: columns}
	var state []byte
	watched := false
	for first := true; first || state != nil; first = false {
		res, err := fetch(state)
		if err != nil {
			return err
		}
		if fixed.Columns == nil {
			fixed.Columns = res.Columns
		}
		if err := fixed.begin(res); err != nil {
			return err
		}
		state = res.PageState
		if (p.Ranges || !first || state != nil) && hidesRenames(res) {
			watched = true
			p.watch.Do(func() { p.version = p.schemaVersion() })
		}
		for i := 0; i < len(res.Warnings) && !p.Ranges; i++ {
			p.warn(res.Warnings[i], first)
		}
		if !yield(Page{res, first, fixed}, nil) {
			break
		}
		if err := res.Err(); err != nil {
			return err
		}
	}
	if watched && p.version != "" {
		if now := p.schemaVersion(); now != "" && now != p.version {
			p.warn(schemaChanged, true)
		}
	}
	return nil
}

// hidesRenames reports whether two columns could have swapped names without a sign in the page, as on Cassandra.
// The SQL engine resolves names once for all pages.
func hidesRenames(page *wire.Result) bool {
	return page.Payload[wire.PayloadColumnIDs] == nil && page.Payload[wire.PayloadBindings] == nil &&
		string(page.Payload[wire.PayloadEngine]) != "sql" &&
		len(page.Columns) > 0 && page.Columns[0].Table != ""
}

// schemaVersion returns "" if the server does not answer.
func (p *Pager) schemaVersion() string {
	res, err := p.Query("SELECT schema_version FROM system.local")
	if err != nil || !res.Next() {
		return ""
	}
	return string(res.Row()[0])
}

func (p *Pager) warn(warning string, unbounded bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if (unbounded || len(p.warned) < maxWarnings) && !slices.Contains(p.warned, warning) {
		p.warned = append(p.warned, warning)
		p.Warn(warning)
	}
}
