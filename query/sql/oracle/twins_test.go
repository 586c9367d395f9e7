package oracle

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	firstTwinSeed = flag.Uint64("twin-seed", 1, "the first seed of TestAccessPathsChangeNoAnswer")
	twinSeeds     = flag.Uint64("twin-seeds", 0, "run so many seeds of TestAccessPathsChangeNoAnswer; 0: as the scale says")
)

// twinSteps is how many queries, writes and pairs of concurrent writes a seed draws.
const twinSteps = 200

// accessPaths are the shortcuts that are off for the table "scanned", whose answers the other twins must give.
var accessPaths = []*fault.Shortcut{fault.KeyLookup, fault.IndexOrder, fault.OneRow, fault.OneWrite, fault.ColumnCache}

// Random statements have the same results, errors and effects in tables that have the same rows, but other keys and
// indexes. They run alone, inside transactions, and while another client holds their rows.
func TestAccessPathsChangeNoAnswer(t *testing.T) {
	budget.TolerateBugs(t) // It reports them with their seed and statement.
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE twins")
	for _, path := range accessPaths {
		path.Switch(true)
		defer path.Reset()
	}
	seeds := testscale.Count[uint64](4, 12, 1000)
	if sizes.Current() != "" {
		seeds = testscale.Count[uint64](2, 2, 20)
	}
	if *twinSeeds > 0 {
		seeds = *twinSeeds
	}
	var counts twinCounts
	for i := range seeds {
		seed := *firstTwinSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newTwinRun(t, seed, &counts).run() })
	}
	t.Logf("%+v", counts)
	if *twinSeeds > 0 || sizes.Current() != "" || t.Failed() {
		return
	}
	if counts.refused > counts.statements/8 || counts.waits == 0 {
		t.Errorf("too many statements were refused, or none waited: %+v", counts)
	}
	for _, path := range accessPaths {
		if path.Taken() == 0 {
			t.Errorf("no statement took the shortcut %s", path)
		}
	}
}

// twinCounts counts statements, each once for all tables.
type twinCounts struct{ statements, refused, waits int }

// twinRun is the run of one seed.
type twinRun struct {
	*twins
	t                     *testing.T
	seed                  uint64
	counts                *twinCounts
	client, other, waiter *session
	tables                []string // "scanned" is the first
	schema                []string // the statements that made them
	inTransaction         bool
}

func newTwinRun(t *testing.T, seed uint64, counts *twinCounts) *twinRun {
	r := &twinRun{twins: &twins{Rand: rand.New(rand.NewPCG(seed, 0))}, t: t, seed: seed, counts: counts}
	for _, s := range []**session{&r.client, &r.other, &r.waiter} {
		*s = connect(t, "port=15432 dbname=twins host="+nodeAddress)
	}
	r.client.must("DROP TABLE IF EXISTS few, scanned, keyed, indexed", "CREATE TABLE few (k int PRIMARY KEY)",
		"INSERT INTO few VALUES (0), (1), (2)")
	return r
}

func (r *twinRun) define(statements ...string) {
	r.schema = append(r.schema, statements...)
	r.client.must(statements...)
}

// createTables makes the twins. Some indexes see the rows written, and some are built from them.
func (r *twinRun) createTables() {
	r.key, r.plain = r.pick("id", "id, n", "id, n"), r.seed%4 == 0
	r.tables, r.terms = []string{"scanned", "keyed", "indexed"}, [][]string{strings.Split(r.key, ", "), {"u"}, {"s", "n"}}
	columns := fmt.Sprintf(twinColumns, r.pick("int", "int", "bigint"), r.pick("int", "int", "smallint", "numeric", "float8"))
	if r.plain { // Only an index keeps the equal values of some types out of a key.
		columns = fmt.Sprintf(twinColumns, "int", "int")
	}
	create := func(table, constraints string) {
		r.define(fmt.Sprintf("CREATE TABLE %s (%s, %s", table, columns, constraints))
	}
	keyless := "UNIQUE (" + r.key + "))"
	create("scanned", keyless)
	create("keyed", r.primaryKey())
	if r.plain {
		create("indexed", "PRIMARY KEY ("+r.key+")) WITH (transactional_mode = off)")
	} else {
		create("indexed", r.pick(r.primaryKey(), r.primaryKey(), keyless))
		r.define("CREATE UNIQUE INDEX ON indexed " + r.pick("(u)", "(u)", "(u DESC) WHERE e", "(u, a)"))
	}
	r.addIndexes("a", "f", "g")
	r.compare(r.draw(true, r.firstRows))
	r.addIndexes("b", "i", "u")
}

// primaryKey returns the end of a CREATE TABLE.
func (r *twinRun) primaryKey() string {
	options := r.pick("", "", " WITH (ordered = true)", " WITH (column_blocks = false)")
	byText := "PRIMARY KEY (" + strings.Replace(r.key, "id", "s", 1) + "), UNIQUE (" + r.key + "))" + options
	if r.key == "id" {
		return r.pick("PRIMARY KEY (id))"+options, "PRIMARY KEY (id))"+options, byText)
	}
	return r.pick("PRIMARY KEY (id, n))"+options, "PRIMARY KEY (id, n))", byText, "PRIMARY KEY (n, id))", "PRIMARY KEY ((id, n)))",
		"PRIMARY KEY (id, n)) WITH (ordered = true) AND CLUSTERING ORDER BY (n DESC)")
}

// addIndexes adds two sorted indexes, and sometimes another kind on one of some columns.
func (r *twinRun) addIndexes(columns ...string) {
	r.define(r.index("indexed"), r.index("indexed"))
	if column := r.pick(columns...); r.oneIn(3) {
		r.terms = append(r.terms, []string{column})
		r.define(fmt.Sprintf("CREATE INDEX ON indexed USING %s (%s)", r.pick("global", "hash"), column))
	}
}

func (r *twinRun) run() {
	r.createTables()
	contents := statement{text: "SELECT * FROM @"}
	for step := range twinSteps {
		r.moveOn()
		switch {
		case step%50 == 30 && !r.plain:
			r.client.must("BEGIN ISOLATION LEVEL "+r.pick("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"), "SAVEPOINT s")
			r.inTransaction = true
		case step%50 == 49 && r.inTransaction:
			r.client.must(r.pick("COMMIT", "ROLLBACK"))
			r.inTransaction = false
			r.compare(contents)
		case !r.plain && !r.inTransaction && r.oneIn(6):
			r.compareAfterWait(r.draw(true, r.heldWrite), r.draw(true, r.waitingWrite))
			r.compare(contents)
		case !r.plain && r.oneIn(60):
			r.compare(r.draw(true, r.changeKeys))
		case r.oneIn(7):
			r.compare(r.draw(true, r.write))
		default:
			query := r.draw(false, r.query)
			if r.compare(query); query.parameters != nil && r.oneIn(3) { // which finds its plan
				query.parameters = query.others
				r.compare(query)
			}
		}
	}
	r.compare(contents)
}

// on runs the statement for a table, by the simple or the extended protocol. It may be called on any goroutine.
func (st statement) on(s *session, table string) (a answer) {
	text := strings.ReplaceAll(st.text, "@", table)
	var err error
	if st.parameters == nil && len(st.text)%2 == 0 {
		results := s.conn.Exec(s.t.Context(), text)
		for results.NextResult() {
			a = readAnswer(results.ResultReader())
		}
		err = results.Close()
	} else {
		result := s.conn.ExecParams(s.t.Context(), text, st.parameters, nil, nil, nil)
		a = readAnswer(result)
		_, err = result.Close()
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return answer{state: e.Code, message: e.Message}
	} else if err != nil {
		return answer{state: "XX000", message: err.Error()}
	}
	if !st.ordered {
		slices.Sort(a.rows)
	}
	return a
}

func (st statement) String() string {
	var values []string
	for _, p := range st.parameters {
		values = append(values, literalOf(p))
	}
	return fmt.Sprintf("%s\nparameters: %s", st.text, strings.Join(values, ", "))
}

// onEach calls a function for each table, and fails unless the answers agree.
func (r *twinRun) onEach(about string, mayFail bool, ask func(table string) answer) {
	var want answer
	for i, table := range r.tables {
		for _, path := range accessPaths {
			path.Switch(i > 0)
		}
		got := ask(table)
		if i == 0 {
			want = got
		}
		if !agree(got, want, mayFail) {
			got.rows, want.rows = withoutCommonRows(got.rows, want.rows)
			report := fmt.Sprintf("%s\n\n%s\n\nWithout the rows that both have:\n%s: %s\nscanned: %s",
				strings.Join(r.schema, ";\n"), about, table, got, want)
			r.t.Fatalf("repeat with -twin-seed %d -twin-seeds 1 (in a transaction: %v)\n%.6000s",
				r.seed, r.inTransaction, strings.ReplaceAll(report, longText, "<254 x>"))
		}
	}
	if r.counts.statements++; want.state != "" && !mayFail {
		r.counts.refused++
	}
}

// withoutCommonRows shortens two lists of rows, unless they differ only in their order.
func withoutCommonRows(a, b []string) (onlyA, onlyB []string) {
	onlyB = slices.Clone(b)
	for _, row := range a {
		if i := slices.Index(onlyB, row); i >= 0 {
			onlyB = slices.Delete(onlyB, i, i+1)
		} else {
			onlyA = append(onlyA, row)
		}
	}
	if len(onlyA)+len(onlyB) == 0 {
		return a, b
	}
	return onlyA, onlyB
}

func isBug(a answer) bool {
	return a.state == "XX000" || strings.Contains(a.message, "internal error") || strings.Contains(a.message, "corrupt")
}

func agree(got, want answer, mayFail bool) bool {
	isAboutValues := func(a answer) bool { return a.state == "21000" || strings.HasPrefix(a.state, "22") }
	switch {
	case isBug(got):
		return false
	case mayFail && (isAboutValues(got) || isAboutValues(want)):
		return true
	}
	return got.state == want.state && got.head == want.head && slices.Equal(got.rows, want.rows)
}

func (r *twinRun) compare(st statement) {
	r.onEach(st.String(), st.mayFail, func(table string) answer {
		a := st.on(r.client, table)
		if r.inTransaction && a.state != "" {
			r.client.must("ROLLBACK TO s")
		} else if r.inTransaction && r.writing {
			r.client.must("SAVEPOINT s")
		}
		return a
	})
}

// compareAfterWait runs a write while another client's transaction has written. That transaction ends once the write
// waits for it, or has finished.
func (r *twinRun) compareAfterWait(held, write statement) {
	end, waited := r.pick("COMMIT", "COMMIT", "ROLLBACK"), false
	about := fmt.Sprintf("another client: BEGIN; %s\n%s\nthe other client: %s", held, write, end)
	r.onEach(about, false, func(table string) answer {
		r.other.must("BEGIN")
		first := held.on(r.other, table)
		done := make(chan answer, 1)
		go func() { done <- write.on(r.waiter, table) }()
		for tick := time.Tick(time.Millisecond); len(done) == 0; <-tick {
			if len(r.client.ask("SELECT * FROM system_views.lock_waits").rows) > 0 {
				waited = true
				break
			}
		}
		ended := r.other.ask(end)
		a := <-done
		if isBug(first) {
			return first
		} else if ended.state != "" {
			return ended
		}
		a.head += fmt.Sprintf(" after %s%s %q", first.state, first.head, first.rows)
		return a
	})
	if waited {
		r.counts.waits++
	}
}
