package query

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
)

// must runs statements that have to succeed.
func must(t testing.TB, e *Engine, s *Session, statements ...string) {
	t.Helper()
	for _, text := range statements {
		if _, err := e.Query(context.Background(), s, text, testParams()); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}

func smallTable(t testing.TB) (*Engine, *oneNode, *Session) {
	t.Helper()
	e, n := testEngine(t)
	s := &Session{}
	must(t, e, s, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE ks",
		"CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c))")
	return e, n, s
}

func code(t *testing.T, err error) wire.ErrorCode {
	t.Helper()
	var we *wire.Error
	if !errors.As(err, &we) {
		t.Fatalf("%v is no *wire.Error", err)
	}
	return we.Code
}

func int32Bytes(v int32) []byte { return binary.BigEndian.AppendUint32(nil, uint32(v)) }

func TestPreparedFollowsItsTable(t *testing.T) {
	e, _, s := smallTable(t)
	ctx := context.Background()
	p, err := e.Prepare(ctx, s, "SELECT * FROM t WHERE k = ?", "")
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Markers) != 1 || p.Markers[0].Name != "k" || len(p.PartitionKey) != 1 || p.PartitionKey[0] != 0 || len(p.Columns) != 3 {
		t.Fatalf("%+v", p)
	}
	must(t, e, s, "INSERT INTO t (k, c, v) VALUES (1, 1, 'a')")
	params := testParams()
	params.Values = [][]byte{int32Bytes(1)}
	columns := func(want int) {
		t.Helper()
		res, err := e.Execute(ctx, s, p.ID, params)
		if err != nil || len(res.Columns) != want || res.RowCount != 1 {
			t.Fatalf("%+v, %v; want %d columns", res, err, want)
		}
	}
	columns(3)
	must(t, e, s, "CREATE TABLE other (k int PRIMARY KEY)")
	columns(3)
	must(t, e, s, "ALTER TABLE t ADD w int")
	columns(4)
	now, err := e.Describe(p.ID)
	if err != nil || len(now.Columns) != len(p.Columns)+1 || now.ID != p.ID {
		t.Errorf("described as %+v, %v: the result's metadata changed", now, err)
	}
	must(t, e, s, "DROP TABLE t")
	if _, err := e.Execute(ctx, s, p.ID, params); code(t, err) != wire.CodeInvalid {
		t.Error(err)
	}
	must(t, e, s, "CREATE TABLE t (k int PRIMARY KEY)", "INSERT INTO t (k) VALUES (1)")
	columns(1)
	unknown := p.ID
	unknown[0]++
	_, err = e.Execute(ctx, s, unknown, params)
	var we *wire.Error
	if !errors.As(err, &we) || we.Code != wire.CodeUnprepared || we.ID != unknown {
		t.Errorf("%+v", err)
	}
}

func TestStatementIDsDependOnTheKeyspace(t *testing.T) {
	e, _, s := smallTable(t)
	ctx := context.Background()
	must(t, e, s, "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE other.t (k int PRIMARY KEY)")
	a, err := e.Prepare(ctx, s, "SELECT * FROM t", "")
	if err != nil {
		t.Fatal(err)
	}
	b, err := e.Prepare(ctx, s, "SELECT * FROM t", "other")
	if err != nil || a.ID == b.ID || len(a.Columns) == len(b.Columns) {
		t.Errorf("%x and %x, %v", a.ID, b.ID, err)
	}
	if s.Keyspace != "ks" {
		t.Errorf("session in %q", s.Keyspace)
	}
}

// TestFullNamesOutliveUse: a statement whose names are all full keeps its id, and its pages, after USE; other ones mean something else there.
func TestFullNamesOutliveUse(t *testing.T) {
	e, _, s := smallTable(t)
	ctx := context.Background()
	must(t, e, s, "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE other.t (k int PRIMARY KEY)",
		"INSERT INTO t (k, c) VALUES (1, 1)", "INSERT INTO t (k, c) VALUES (1, 2)")
	prepare := func(s *Session, text string) [16]byte {
		t.Helper()
		p, err := e.Prepare(ctx, s, text, "")
		if err != nil {
			t.Fatal(err)
		}
		return p.ID
	}
	none, ks, other := &Session{Client: "127.0.0.1:1"}, &Session{Keyspace: "ks", Client: "127.0.0.1:2"}, &Session{Keyspace: "other", Client: "127.0.0.1:3"}
	for _, text := range []string{"SELECT * FROM ks.t", "INSERT INTO ks.t (k, c) VALUES (3, 1)", "UPDATE ks.t SET v = 'a' WHERE k = 3 AND c = 1", "DELETE FROM ks.t WHERE k = 3",
		"TRUNCATE ks.t", "BEGIN BATCH INSERT INTO ks.t (k, c) VALUES (3, 1); DELETE FROM other.t WHERE k = 1; APPLY BATCH"} {
		// MD5 of the text, as Cassandra has it.
		if id := prepare(none, text); id != md5.Sum([]byte(text)) || id != prepare(ks, text) || id != prepare(other, text) {
			t.Errorf("%s: another id after USE", text)
		}
	}
	for _, text := range []string{"SELECT * FROM t", "BEGIN BATCH INSERT INTO ks.t (k, c) VALUES (3, 1); DELETE FROM t WHERE k = 1; APPLY BATCH", "CREATE TABLE ks.u (k int PRIMARY KEY)"} {
		if prepare(ks, text) == prepare(other, text) {
			t.Errorf("%s: the same id in another keyspace", text)
		}
	}
	page := testParams()
	page.PageSize = 1
	id := prepare(ks, "SELECT c FROM ks.t")
	res, err := e.Execute(ctx, ks, id, page)
	if err != nil || res.RowCount != 1 || res.PageState == nil {
		t.Fatal(res, err)
	}
	prepare(other, "SELECT c FROM ks.t") // replaces the plan
	page.PageState = res.PageState
	if res, err = e.Execute(ctx, ks, id, page); err != nil || res.RowCount != 1 {
		t.Error(res, err)
	}
	if _, err := e.Query(ctx, ks, "SELECT k FROM other.t", page); code(t, err) != wire.CodeInvalid {
		t.Errorf("the page of another table: %v", err)
	}
}

// TestEstimatesOfWhatIsAsked: estimates read data, so only those of the tables that a statement names are made.
func TestEstimatesOfWhatIsAsked(t *testing.T) {
	e, n, s := smallTable(t)
	must(t, e, s, "CREATE TABLE u (k int PRIMARY KEY)", "INSERT INTO t (k, c, v) VALUES (1, 1, 'a')", "INSERT INTO t (k, c, v) VALUES (2, 1, 'a')")
	table, _ := n.Catalog().Table("ks", "t")
	for text, want := range map[string]struct{ rows, asked int }{
		"SELECT partitions_count FROM system.size_estimates WHERE keyspace_name = 'ks' AND table_name = 't'":                             {2, 2},
		"SELECT partitions_count FROM system.size_estimates WHERE keyspace_name = 'ks' AND table_name IN ('t', 'x')":                     {2, 2},
		"SELECT partitions_count FROM system.size_estimates WHERE table_name = 't' AND partitions_count >= 0 ALLOW FILTERING":            {2, 2},
		"SELECT partitions_count FROM system.size_estimates WHERE keyspace_name = 'other'":                                               {0, 0},
		"SELECT partitions_count FROM system.table_estimates WHERE keyspace_name = 'ks' AND table_name = 't'":                            {4, 2},
		"SELECT partitions_count FROM system.table_estimates WHERE keyspace_name = 'ks' AND table_name = 't' AND range_type = 'primary'": {2, 2},
		"SELECT partitions_count FROM system.size_estimates":                                                                             {4, 4},
	} {
		n.estimated = nil
		res, err := e.Query(context.Background(), s, text, testParams())
		if err != nil || res.RowCount != want.rows || len(n.estimated) != want.asked || want.asked == 2 && n.estimated[0] != table.Storage {
			t.Errorf("%s: %v, %d rows, estimated %v", text, err, res.RowCount, n.estimated)
		}
	}
}

func TestPreparedStatementsAreBounded(t *testing.T) {
	n := newOneNode(t)
	e := NewEngine(n, Options{MaxPrepared: 32, Exec: plainOptions().Exec})
	s := &Session{}
	must(t, e, s, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE ks", "CREATE TABLE t (k int PRIMARY KEY)")
	ctx := context.Background()
	first, err := e.Prepare(ctx, s, "SELECT k FROM t", "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		if _, err := e.Prepare(ctx, s, fmt.Sprintf("SELECT k AS k%d FROM t", i), ""); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Execute(ctx, s, first.ID, testParams()); err != nil {
			t.Fatalf("after %d others the one in use is gone: %v", i, err)
		}
		if e.prepared.len() > 32 {
			t.Fatalf("%d statements kept", e.prepared.len())
		}
	}
}

// TestPreparedStatementsCostABound: large ones make way for each other however few they are, and one that alone is over the limit is refused.
func TestPreparedStatementsCostABound(t *testing.T) {
	n := newOneNode(t)
	const limit = 1 << 20
	e := NewEngine(n, Options{MaxPreparedCost: limit, Exec: plainOptions().Exec})
	s := &Session{}
	must(t, e, s, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE ks", "CREATE TABLE t (k int PRIMARY KEY)")
	for i := range 200 {
		text := fmt.Sprintf("SELECT k AS k%d FROM t /* %s */", i, strings.Repeat("x", i*50))
		for range 2 { // the second replaces the first, and counts once
			p, err := e.Prepare(t.Context(), s, text, "")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := e.Execute(t.Context(), s, p.ID, testParams()); err != nil {
				t.Fatalf("the newest is gone: %v", err)
			}
		}
		sum := int64(0)
		for _, st := range e.prepared.mu.statements {
			sum += costOf(len(st.text))
		}
		if sum > limit || sum != e.prepared.mu.bytes {
			t.Fatalf("%d statements that cost %d, counted as %d", e.prepared.len(), sum, e.prepared.mu.bytes)
		}
	}
	if n := e.prepared.len(); n < 1 || n > 3 {
		t.Errorf("%d statements of 10 kB are kept", n)
	}
	_, err := e.Prepare(t.Context(), s, "SELECT k FROM t /* "+strings.Repeat("x", limit/statementPerByte)+" */", "")
	if code(t, err) != wire.CodeInvalid || !strings.Contains(err.Error(), "prepared_statements_cache_size") {
		t.Error(err)
	}
}

func TestPageStateBelongsToItsTable(t *testing.T) {
	e, _, s := smallTable(t)
	ctx := context.Background()
	must(t, e, s, "CREATE TABLE u (k int, c int, PRIMARY KEY (k, c))")
	for c := range 5 {
		must(t, e, s, fmt.Sprintf("INSERT INTO t (k, c, v) VALUES (1, %d, 'x')", c))
	}
	p, err := e.Prepare(ctx, s, "SELECT c FROM t WHERE k = ?", "")
	if err != nil {
		t.Fatal(err)
	}
	params := testParams()
	params.PageSize, params.Values = 2, [][]byte{int32Bytes(1)}
	res, err := e.Execute(ctx, s, p.ID, params)
	if err != nil || res.PageState == nil {
		t.Fatal(res, err)
	}
	good := *params
	good.PageState = res.PageState
	if next, err := e.Execute(ctx, s, p.ID, &good); err != nil || next.RowCount != 2 {
		t.Fatal(next, err)
	}
	foreign := good
	foreign.Values = [][]byte{int32Bytes(2)}
	if _, err := e.Execute(ctx, s, p.ID, &foreign); code(t, err) != wire.CodeInvalid {
		t.Error("a state of other values is taken")
	}
	other := good
	other.Values = nil
	for _, text := range []string{"SELECT c FROM u", "SELECT c FROM u WHERE k = 1", "SELECT c FROM t WHERE k = 2", "SELECT c FROM t WHERE token(k) > 0"} {
		if _, err := e.Query(ctx, s, text, &other); code(t, err) != wire.CodeInvalid {
			t.Errorf("%s takes the state of another statement", text)
		}
	}
	// The first page was everything in order, the next is one kind of it; or the text has a comment that changes.
	for text, want := range map[string]int{"SELECT c FROM t": 2, "SELECT v, c FROM t WHERE k = 1 -- 2": 2, "SELECT c FROM t WHERE k = 1 AND c > 3": 1, "SELECT c FROM t WHERE k IN (2, 1)": 2} {
		if next, err := e.Query(ctx, s, text, &other); err != nil || next.RowCount != want {
			t.Errorf("%s goes on with %v, %v; want %d rows", text, next, err, want)
		}
	}
	forged := good
	forged.PageState = []byte("forged paging state, long enough")
	if _, err := e.Execute(ctx, s, p.ID, &forged); code(t, err) != wire.CodeInvalid {
		t.Error("a forged state is taken")
	}
	// Another engine, as another node's, goes on with it.
	twin := NewEngine(e.exec.Cluster().(*oneNode), plainOptions())
	id, err := twin.Prepare(ctx, s, "SELECT c FROM t WHERE k = ?", "")
	if err != nil || id.ID != p.ID {
		t.Fatal(id, err)
	}
	if next, err := twin.Execute(ctx, s, p.ID, &good); err != nil || next.RowCount != 2 {
		t.Error(next, err)
	}
}

// TestFullPageOfAFilter: a page that is full ends there, though nothing may follow. A program may go on until a page is empty, and none of its pages waits for
// the end of the table.
func TestFullPageOfAFilter(t *testing.T) {
	e, _, s := smallTable(t)
	for k := range 4 {
		must(t, e, s, fmt.Sprintf("INSERT INTO t (k, c, v) VALUES (%d, 1, 'x')", k))
	}
	for _, text := range []string{"SELECT k FROM t WHERE v = 'x' ALLOW FILTERING", "SELECT k FROM t WHERE c = 1 AND v = 'x' LIMIT 5 ALLOW FILTERING"} {
		params := testParams()
		params.PageSize = 2
		for page, want := range []int{2, 2, 0} {
			res, err := e.Query(context.Background(), s, text, params)
			if err != nil || res.RowCount != want || (res.PageState == nil) != (want == 0) {
				t.Fatalf("%s: page %d: %v, %v; want %d rows", text, page, res, err, want)
			}
			params.PageState = res.PageState
		}
	}
}

// TestPagesGoOverManyRanges: a page isn't short because the ring has many ranges without rows.
func TestPagesGoOverManyRanges(t *testing.T) {
	e, n, s := smallTable(t)
	must(t, e, s, "INSERT INTO t (k, c, v) VALUES (1, 1, 'x')")
	n.mu.Lock()
	n.mu.ranges = 768
	n.mu.Unlock()
	for _, text := range []string{"SELECT k FROM t", "SELECT k FROM t WHERE v = 'x' ALLOW FILTERING"} {
		params := testParams()
		params.PageSize = 5
		before := n.reads.Load()
		res, err := e.Query(context.Background(), s, text, params)
		if err != nil || res.RowCount != 1 || res.PageState != nil {
			t.Errorf("%s: %v, %v; want one row and no other page", text, res, err)
		}
		if reads := n.reads.Load() - before; reads < 700 {
			t.Errorf("%s: only %d reads: this proves nothing", text, reads)
		}
	}
}

func TestErrorsOfTheCluster(t *testing.T) {
	e, n, s := smallTable(t)
	read, write := "SELECT * FROM t", "INSERT INTO t (k, c) VALUES (1, 1)"
	for _, c := range []struct {
		text string
		err  error
		want wire.Error
	}{
		{read, &coordinator.Unavailable{Level: consistency.Quorum, Required: 2, Alive: 1}, wire.Error{Code: wire.CodeUnavailable, Consistency: 4, Required: 2, Alive: 1}},
		{read, &coordinator.Timeout{Level: consistency.One, Received: 0, BlockFor: 1, DataPresent: true},
			wire.Error{Code: wire.CodeReadTimeout, Consistency: 1, BlockFor: 1, DataPresent: true}},
		{write, &coordinator.Timeout{Write: true, Kind: coordinator.WriteSimple, Level: consistency.All, Received: 2, BlockFor: 3},
			wire.Error{Code: wire.CodeWriteTimeout, Consistency: 5, Received: 2, BlockFor: 3, WriteType: "SIMPLE"}},
		{write, &coordinator.Failure{Write: true, Kind: coordinator.WriteSimple, Failed: 1}, wire.Error{Code: wire.CodeWriteFailure, Failures: 1, WriteType: "SIMPLE"}},
		{read, &coordinator.Failure{Failed: 2, Nodes: []string{"127.0.0.2", "::1"}}, wire.Error{Code: wire.CodeReadFailure, Failures: 2, Reasons: []wire.FailureReason{
			{Address: netip.MustParseAddr("127.0.0.2")}, {Address: netip.IPv6Loopback()}}}},
		{read, &coordinator.Overloaded{What: "busy"}, wire.Error{Code: wire.CodeOverloaded}},
		{read, errors.New("something else"), wire.Error{Code: wire.CodeServer}},
	} {
		n.mu.Lock()
		n.mu.fail = c.err
		n.mu.Unlock()
		_, err := e.Query(context.Background(), s, c.text, testParams())
		var got *wire.Error
		if !errors.As(err, &got) {
			t.Fatalf("%v: %v", c.err, err)
		}
		if got.Message != c.err.Error() {
			t.Errorf("message %q, want %q", got.Message, c.err)
		}
		got.Message = ""
		if fmt.Sprintf("%+v", *got) != fmt.Sprintf("%+v", c.want) {
			t.Errorf("%v: got %+v, want %+v", c.err, *got, c.want)
		}
		onWire(t, got)
	}
}

// onWire: version 4 counts the failures, version 5 maps the addresses to reasons.
func onWire(t *testing.T, e *wire.Error) {
	t.Helper()
	for _, v := range []wire.Version{wire.V4, wire.V5} {
		back, err := wire.DecodeError(e.Append(nil, v), v)
		if err != nil {
			t.Fatal(err)
		}
		want := int(e.Failures)
		if v >= wire.V5 {
			want = len(e.Reasons)
		}
		if int(back.Failures) != want || v >= wire.V5 && !slices.Equal(back.Reasons, e.Reasons) {
			t.Errorf("version %v: %d failures of %v, want %d of %v", v, back.Failures, back.Reasons, want, e.Reasons)
		}
	}
}

func TestLevels(t *testing.T) {
	e, _, s := smallTable(t)
	p := testParams()
	p.Level = consistency.Any
	if _, err := e.Query(context.Background(), s, "SELECT * FROM t", p); code(t, err) != wire.CodeInvalid {
		t.Error(err)
	}
	p.Level = consistency.Serial
	if _, err := e.Query(context.Background(), s, "INSERT INTO t (k, c) VALUES (1, 1)", p); code(t, err) != wire.CodeInvalid {
		t.Error(err)
	}
}

func TestBatch(t *testing.T) {
	e, n, s := smallTable(t)
	ctx := context.Background()
	p, err := e.Prepare(ctx, s, "INSERT INTO t (k, c, v) VALUES (?, ?, ?)", "")
	if err != nil {
		t.Fatal(err)
	}
	var list []BatchStatement
	for c := range int32(3) {
		list = append(list, BatchStatement{ID: &p.ID, Values: [][]byte{int32Bytes(1), int32Bytes(c), []byte("v")}})
	}
	list = append(list, BatchStatement{Query: "UPDATE t SET v = 'text' WHERE k = 1 AND c = 9"})
	res, err := e.Batch(ctx, s, BatchLogged, list, testParams())
	if err != nil || len(res.Warnings) > 0 || res.Kind != ResultVoid {
		t.Fatal(res, err)
	}
	if rows, err := e.Query(ctx, s, "SELECT * FROM t", testParams()); err != nil || rows.RowCount != 4 {
		t.Fatal(rows, err)
	}
	list = append(list, BatchStatement{Query: "DELETE FROM t WHERE k = 2"})
	for kind, want := range map[BatchKind]coordinator.WriteKind{BatchLogged: coordinator.WriteBatch, BatchUnlogged: coordinator.WriteUnloggedBatch} {
		if res, err = e.Batch(ctx, s, kind, list, testParams()); err != nil || len(res.Warnings) != 0 || n.lastKind() != want {
			t.Errorf("%+v, %v: the coordinator was told of a write of kind %s, want %s", res, err, n.lastKind(), want)
		}
	}
	for _, bad := range []struct {
		kind BatchKind
		st   BatchStatement
		want wire.ErrorCode
	}{
		{BatchLogged, BatchStatement{Query: "SELECT * FROM t"}, wire.CodeInvalid},
		{BatchLogged, BatchStatement{Query: "nonsense"}, wire.CodeSyntax},
		{BatchLogged, BatchStatement{ID: &[16]byte{1}}, wire.CodeUnprepared},
		{BatchLogged, BatchStatement{ID: &p.ID}, wire.CodeInvalid},
		{BatchCounter, list[0], wire.CodeInvalid},
		{9, list[0], wire.CodeProtocol},
	} {
		if _, err := e.Batch(ctx, s, bad.kind, []BatchStatement{bad.st}, testParams()); code(t, err) != bad.want {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	second := []BatchStatement{list[0], {Query: "UPDATE t SET nosuch = 1 WHERE k = 1 AND c = 1"}}
	if _, err := e.Batch(ctx, s, BatchLogged, second, testParams()); err == nil || !strings.HasPrefix(err.Error(), "line 1:13 Undefined column name nosuch") ||
		!strings.HasSuffix(err.Error(), ", in statement 2 of the batch") {
		t.Errorf("%v: want its place and the statement", err)
	}
	second[1] = BatchStatement{ID: &p.ID, Values: [][]byte{int32Bytes(1), nil, nil}}
	if _, err := e.Batch(ctx, s, BatchLogged, second, testParams()); code(t, err) != wire.CodeInvalid || !strings.HasSuffix(err.Error(), "for marker 2 (column c), in statement 2 of the batch") {
		t.Errorf("%v: want the marker and the statement", err)
	}
	big := BatchStatement{ID: &p.ID, Values: [][]byte{int32Bytes(5), int32Bytes(1), []byte(strings.Repeat("x", 70<<10))}}
	other := BatchStatement{ID: &p.ID, Values: [][]byte{int32Bytes(6), int32Bytes(1), []byte("x")}}
	for n, batch := range [][]BatchStatement{{big}, {big, other}} { // of one partition it is one write
		if res, err = e.Batch(ctx, s, BatchUnlogged, batch, testParams()); err != nil || len(res.Warnings) != n {
			t.Errorf("%+v, %v: a big batch of %d partitions has %d warnings", res, err, n+1, n)
		}
	}
	huge := []BatchStatement{}
	for c := range int32(3) {
		huge = append(huge, BatchStatement{ID: &p.ID, Values: [][]byte{int32Bytes(6), int32Bytes(c), make([]byte, 6<<20)}})
	}
	if _, err = e.Batch(ctx, s, BatchUnlogged, huge, testParams()); code(t, err) != wire.CodeInvalid {
		t.Error(err)
	}
}

func TestLimitsOfAStatement(t *testing.T) {
	e, _, s := smallTable(t)
	list := func(n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, ",%d", i)
		}
		return b.String()[1:]
	}
	_, err := e.Query(context.Background(), s, "SELECT * FROM t WHERE k IN ("+list(200)+") AND c IN ("+list(10_001)+")", testParams())
	if code(t, err) != wire.CodeInvalid || !strings.Contains(err.Error(), "limit of 10000") {
		t.Error(err)
	}
	p, err := e.Prepare(context.Background(), s, "INSERT INTO t (k, c, v) VALUES (1, 1, ?)", "")
	if err != nil {
		t.Fatal(err)
	}
	params := testParams()
	params.Values = [][]byte{make([]byte, 17<<20)}
	if _, err := e.Execute(context.Background(), s, p.ID, params); code(t, err) != wire.CodeInvalid {
		t.Error(err)
	}
}

func TestManyAtOnce(t *testing.T) {
	e, _, s := smallTable(t)
	ctx := context.Background()
	insert, err := e.Prepare(ctx, s, "INSERT INTO t (k, c, v) VALUES (?, ?, ?)", "")
	if err != nil {
		t.Fatal(err)
	}
	sel, err := e.Prepare(ctx, s, "SELECT v FROM t WHERE k = ? AND c = ?", "")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for k := range int32(4) {
		wg.Go(func() {
			for c := range int32(50) {
				p := testParams()
				p.Values = [][]byte{int32Bytes(k), int32Bytes(c), []byte(fmt.Sprint(k, c))}
				if _, err := e.Execute(ctx, s, insert.ID, p); err != nil {
					t.Error(err)
				}
				p.Values = p.Values[:2]
				res, err := e.Execute(ctx, s, sel.ID, p)
				if err != nil || res.RowCount != 1 || string(res.Rows[4:]) != fmt.Sprint(k, c) {
					t.Errorf("%d %d: %+v, %v", k, c, res, err)
				}
			}
		})
	}
	wg.Wait()
}

// What the cluster warns of at a schema change reaches the client.
func TestSchemaChangeCarriesTheWarning(t *testing.T) {
	n := newOneNode(t)
	e := NewEngine(n, plainOptions())
	s, ctx := &Session{}, context.Background()
	n.warning = "1 node has not applied it yet: 10.0.0.9"
	for _, q := range []string{
		"CREATE KEYSPACE w WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE w.t (k int PRIMARY KEY)", "TRUNCATE w.t",
	} {
		res, err := e.Query(ctx, s, q, testParams())
		if err != nil || len(res.Warnings) != 1 || res.Warnings[0] != n.warning {
			t.Errorf("%s: %+v, %v", q, res, err)
		}
	}
}

func (c *cache) len() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.mu.statements)
}
