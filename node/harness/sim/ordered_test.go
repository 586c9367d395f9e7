package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func (s story) postTo(machine int, format string, args ...any) (status int, body string) {
	return s.sendTo(machine, http.MethodPost, fmt.Sprintf(format, args...))
}

// sendTo sends a request without a body to a machine. The status is 0 if there is no answer.
func (s story) sendTo(machine int, method, path string) (status int, body string) {
	request, err := http.NewRequest(method, "http://"+ip(machine)+":8181"+path, nil)
	if err != nil {
		return 0, err.Error()
	}
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}, Timeout: time.Minute}
	answer, err := client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = answer.Body.Close() }()
	text, _ := io.ReadAll(answer.Body) // it only explains the status
	return answer.StatusCode, string(text)
}

func (s story) mustPost(machine int, format string, args ...any) {
	s.t.Helper()
	if status, body := s.postTo(machine, format, args...); status != http.StatusOK {
		s.t.Fatalf("%s: status %d: %s", fmt.Sprintf(format, args...), status, body)
	}
}

// scatter splits a table at or near the keys of some rows: behind their token, behind the key, or just before it. In a
// table with shards, the key may be one of another shard.
func (s topologyStory) scatter(table string, rows []pageRow, random *rand.Rand, cuts int) {
	s.t.Helper()
	t, _ := s.node(1).MetadataState().Catalog.Table("check", table)
	var at []string
	for len(at) < cuts*t.Ordered.Shards {
		r := pick(random, rows...)
		key, _ := t.PartitionKeyOf([][]byte{[]byte(r.site), binary.BigEndian.AppendUint32(nil, uint32(r.n))}) // the types fit
		cut := vnodes.Boundary{Token: t.Ordered.TokenIn(random.IntN(t.Ordered.Shards), key)}
		if cut.Key = string(key[:pick(random, 0, len(key), len(key), len(key)-1)]); t.Ordered.MayEndAt(cut) {
			at = append(at, cut.String())
		}
	}
	s.mustPost(1, "/v1/spans/check/%s/split?at=%s", table, strings.Join(at, ","))
}

// behind returns the boundary behind the partition with some serialized values.
func (s topologyStory) behind(table string, values ...[]byte) vnodes.Boundary {
	t, _ := s.node(1).MetadataState().Catalog.Table("check", table)
	key, err := t.PartitionKeyOf(values)
	s.ok(err)
	return vnodes.Boundary{Token: t.Token(key), Key: string(key)}
}

// replicasOf returns the machines that store a partition.
func (s topologyStory) replicasOf(table string, token vnodes.Token, key []byte) (machines []int) {
	st := s.node(1).MetadataState()
	t, _ := st.Catalog.Table("check", table)
	spans := t.Ordered.Spans
	replicas := st.Ring.Place(st.Catalog.Keyspaces["check"].Replication).Replicas(spans[spans.Find(token, key)].At, nil)
	for i := 1; i <= len(s.machines); i++ {
		if slices.ContainsFunc(replicas.Old, func(n *vnodes.Node) bool { return n.Address == ip(i) }) {
			machines = append(machines, i)
		}
	}
	return machines
}

func (s topologyStory) spansOf(table string) vnodes.Spans {
	t, _ := s.node(1).MetadataState().Catalog.Table("check", table)
	return t.Ordered.Spans
}

// pageRow is a row of a table with the key ((site, n), c). A partition with only a static value has c = -1.
type pageRow struct {
	site string
	n, c int
}

func (r pageRow) text() string {
	if r.c < 0 {
		return fmt.Sprintf("%s|%d|null", r.site, r.n)
	}
	return fmt.Sprintf("%s|%d|%d", r.site, r.n, r.c)
}

func (r pageRow) comparePartition(o pageRow) int {
	return cmp.Or(cmp.Compare(r.site, o.site), cmp.Compare(r.n, o.n))
}

// Several sites share a token, and one is empty.
var sites = []string{"", "a", "ab", "b", "https://example.com/a", "https://example.com/b", "https://example.org", "z", "é"}

// fillPages writes rows and deletes some while one node after the other is down, so that no replica has all of it.
func (s topologyStory) fillPages(random *rand.Rand, tables ...string) (rows []pageRow) {
	write := func(format string, args ...any) {
		for _, table := range tables {
			s.must(consistency.Quorum, strings.Replace(fmt.Sprintf(format, args...), "TABLE", "check."+table, 1))
		}
	}
	for _, site := range sites {
		for n := -3; n <= 3; n++ {
			for c := range random.IntN(4) {
				write("INSERT INTO TABLE (site, n, c, v) VALUES ('%s', %d, %d, %d)", site, n, c, c%2)
				rows = append(rows, pageRow{site, n, c})
			}
		}
	}
	for _, table := range tables {
		s.scatter(table, rows, random, 16)
	}
	for down := 2; down <= 3; down++ {
		s.kill(down)
		for range 6 {
			gone, added := rows[random.IntN(len(rows))], pageRow{pick(random, sites...), 10*down + random.IntN(5), 0}
			write("DELETE FROM TABLE WHERE site = '%s' AND n = %d", gone.site, gone.n)
			if random.IntN(2) == 0 {
				write("INSERT INTO TABLE (site, n, s) VALUES ('%s', %d, 1)", gone.site, gone.n)
				added = pageRow{gone.site, gone.n, -1}
			} else {
				write("INSERT INTO TABLE (site, n, c, v) VALUES ('%s', %d, 0, 0)", added.site, added.n)
			}
			rows = slices.DeleteFunc(rows, func(r pageRow) bool { return r.comparePartition(gone) == 0 || r.comparePartition(added) == 0 })
			rows = append(rows, added)
		}
		s.start(down, s.settings[down])
	}
	slices.SortFunc(rows, func(a, b pageRow) int { return cmp.Or(a.comparePartition(b), cmp.Compare(a.c, b.c)) })
	return rows
}

// randomKeyRange returns a WHERE clause that CQL and SQL understand alike, and which rows meet it.
func randomKeyRange(random *rand.Rand) (where string, meets func(pageRow) bool) {
	a, b, n, m := pick(random, sites...), pick(random, sites...), random.IntN(7)-3, random.IntN(30)
	switch random.IntN(8) {
	case 0:
		return "", func(pageRow) bool { return true }
	case 1:
		return fmt.Sprintf("WHERE site = '%s'", a), func(r pageRow) bool { return r.site == a }
	case 2:
		return fmt.Sprintf("WHERE site > '%s'", a), func(r pageRow) bool { return r.site > a }
	case 3:
		return fmt.Sprintf("WHERE site >= '%s' AND site < '%s'", a, b), func(r pageRow) bool { return r.site >= a && r.site < b }
	case 4:
		return fmt.Sprintf("WHERE site = '%s' AND n > %d AND n <= %d", a, n, m), func(r pageRow) bool { return r.site == a && r.n > n && r.n <= m }
	case 5:
		return fmt.Sprintf("WHERE site IN ('%s', '%s', 'b') AND n >= %d", a, b, n),
			func(r pageRow) bool { return (r.site == a || r.site == b || r.site == "b") && r.n >= n }
	case 6:
		return fmt.Sprintf("WHERE site IN ('%s', '%s') AND n IN (%d, 2)", a, b, n),
			func(r pageRow) bool { return (r.site == a || r.site == b) && (r.n == n || r.n == 2) }
	}
	return fmt.Sprintf("WHERE (site, n) > ('%s', %d)", a, n), func(r pageRow) bool { return r.comparePartition(pageRow{site: a, n: n}) > 0 }
}

func texts(rows []pageRow) (list []string) {
	for _, r := range rows {
		list = append(list, r.text())
	}
	return list
}

func (s story) wantPaged(cql string, size int, want []string) {
	s.t.Helper()
	if got := s.paged(cql, size); !slices.Equal(got, want) {
		s.t.Errorf("%s in pages of %d:\n got %q\nwant %q", cql, size, got, want)
	}
}

func (s story) checkRandomScan(random *rand.Rand, table string, all []pageRow) {
	s.t.Helper()
	where, meets := randomKeyRange(random)
	want := slices.DeleteFunc(slices.Clone(all), func(r pageRow) bool { return !meets(r) })
	order := pick(random, "site, n, c", "site DESC, n DESC, c DESC", "site DESC, n DESC, c", "site, n, c DESC")
	slices.SortFunc(want, func(a, b pageRow) int {
		partitions, rows := a.comparePartition(b), cmp.Compare(a.c, b.c)
		if strings.HasPrefix(order, "site DESC") {
			partitions = -partitions
		}
		if strings.HasSuffix(order, "c DESC") {
			rows = -rows
		}
		return cmp.Or(partitions, rows)
	})
	limit, size := pick(random, 1, 7, 1000), pick(random, 0, 1, 2, 5, 100)
	query := fmt.Sprintf("SELECT site, n, c FROM check.%s %s ORDER BY %s", table, where, order)
	s.wantPaged(query, size, texts(want))
	s.wantPaged(fmt.Sprint(query, " LIMIT ", limit), size, texts(want[:min(limit, len(want))]))
	s.wantPaged(fmt.Sprint(chooseSQL, query, " LIMIT ", limit), 0, texts(want[:min(limit, len(want))]))
	s.wantPaged(fmt.Sprintf("SELECT count(*) FROM check.%s %s", table, where), size, []string{fmt.Sprint(len(want))})

	firsts := slices.CompactFunc(slices.Clone(want), func(a, b pageRow) bool { return a.comparePartition(b) == 0 })
	s.wantPaged(query+" PER PARTITION LIMIT 1", size, texts(firsts))
	var partitions []string
	for _, r := range firsts {
		partitions = append(partitions, fmt.Sprint(r.site, "|", r.n))
	}
	byPartition := fmt.Sprintf("FROM check.%s %s ORDER BY %s", table, where, order[:strings.LastIndex(order, ",")])
	s.wantPaged("SELECT DISTINCT site, n "+byPartition, size, partitions)
	var keys []string
	for _, r := range want[:min(limit, len(want))] {
		keys = append(keys, fmt.Sprint(r.site, "|", r.n))
	}
	s.wantPaged(fmt.Sprint(chooseSQL, "SELECT site, n ", byPartition, " LIMIT ", limit), 0, keys)
	odd := slices.DeleteFunc(want, func(r pageRow) bool { return r.c%2 != 1 })
	filter := map[bool]string{true: "WHERE", false: where + " AND"}[where == ""] + pick(random, " v = 1", " c = 1")
	s.wantPaged(fmt.Sprintf("SELECT site, n, c FROM check.%s %s ORDER BY %s ALLOW FILTERING", table, filter, order), size, texts(odd))
}

// checkTokenScans reads a table as Spark does, and as clients do that page by token(k) > token(last).
func (s story) checkTokenScans(table string, all []pageRow) {
	s.t.Helper()
	from := "SELECT site, n, c FROM check." + table
	var byRanges, byKeys []string
	for start := int64(math.MinInt64); start < math.MaxInt64; {
		end := (start + 1) | (1<<60 - 1)
		byRanges = append(byRanges, s.paged(fmt.Sprintf("%s WHERE token(site, n) > %d AND token(site, n) <= %d", from, start, end), 3)...)
		start = end
	}
	for where := ""; ; {
		page := s.must(consistency.Quorum, "SELECT DISTINCT site, n FROM check."+table+where+" LIMIT 2")
		if byKeys = append(byKeys, page...); len(page) == 0 {
			break
		}
		site, n, _ := strings.Cut(page[len(page)-1], "|")
		where = fmt.Sprintf(" WHERE token(site, n) > token('%s', %s)", site, n)
	}
	partitions := slices.CompactFunc(slices.Clone(all), func(a, b pageRow) bool { return a.comparePartition(b) == 0 })
	if !slices.Equal(slices.Sorted(slices.Values(byRanges)), slices.Sorted(slices.Values(texts(all)))) || len(byKeys) != len(partitions) {
		s.t.Errorf("%s has the rows %v in %d partitions, but by tokens %v and %v", table, all, len(partitions), byRanges, byKeys)
	}
	s.wantPaged(chooseSQL+"SELECT count(*) FROM check."+table, 0, []string{fmt.Sprint(len(all))})
}

// Random scans cross many spans whose replicas differ, in small pages through one node after the other.
func TestOrderedScans(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "dc1 dc1 dc1 dc1 dc1", 0, "'dc1': 3", func(s topologyStory) {
		s.start(1, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		const columns = "(site text, n int, c int, v int, s int STATIC, PRIMARY KEY ((site, n), c))"
		s.play("CREATE TABLE check.o " + columns + " WITH ordered = true\n" +
			"CREATE TABLE check.sh " + columns + " WITH ordered = {'shards': 5}")
		random := rand.New(rand.NewPCG(1, 2))
		all := s.fillPages(random, "o", "sh")
		descending := slices.Clone(all)
		slices.Reverse(descending)
		for _, table := range []string{"o", "sh"} {
			s.wantPaged("SELECT site, n, c FROM check."+table+" ORDER BY site DESC", 9, texts(descending)) // it repairs
			for range 12 {
				s.checkRandomScan(random, table, all)
			}
			s.checkTokenScans(table, all)
		}
		s.wantPaged("SELECT site, n, c FROM check.o", 4, texts(all))
		for _, table := range []string{"o", "sh"} { // a transaction's scan has its own writes, and COMMIT scans again
			s.play("ALTER TABLE check." + table + " WITH transactional_mode = 'mixed_reads'")
			time.Sleep(aMove)
			gone := all[len(all)/2]
			scan := fmt.Sprintf("%sDELETE FROM check.%s WHERE site = '%s' AND n = %d; SELECT site, n, c FROM check.%[2]s ORDER BY ",
				beginSQL, table, gone.site, gone.n)
			isGone := func(r pageRow) bool { return r.comparePartition(gone) == 0 }
			s.wantPaged(scan+"site DESC, n DESC, c DESC LIMIT 1000", 0, texts(slices.DeleteFunc(slices.Clone(descending), isGone)))
			s.wantPaged(scan+"site, n, c LIMIT 40", 0, texts(slices.DeleteFunc(slices.Clone(all), isGone)[:40]))
		}
	})
}

func TestOrderedStatements(t *testing.T) {
	tellTopology(t, "dc1 dc1 dc1 dc1", 0, "'dc1': 2", func(s topologyStory) {
		s.play(`
			CREATE TABLE check.o (k bigint PRIMARY KEY, v int, u int UNIQUE, g int) WITH ordered = true AND cdc = true
			CREATE INDEX ON check.o (v)
			CREATE INDEX ON check.o (g) USING 'global'
			CREATE TABLE check.h (k bigint PRIMARY KEY, w int)`)
		for _, k := range []int64{math.MinInt64, math.MinInt64 + 1, -1, 0, 1, 2, 3, math.MaxInt64} {
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.o (k, v, u, g) VALUES (%d, %d, %d, %[2]d)", k, k&1, k%1000))
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.h (k, w) VALUES (%d, %d)", k, k%1000))
		}
		s.mustPost(2, "/v1/spans/check/o/split?at=-1,0,1,2")
		s.wantPaged("SELECT k FROM check.o WHERE k < 1 ORDER BY k DESC", 1, []string{"0", "-1", "-9223372036854775807", "-9223372036854775808"})
		s.wantPaged("SELECT k FROM check.o WHERE k > 1", 1, []string{"2", "3", "9223372036854775807"})
		s.wantPaged(beginSQL+"DELETE FROM check.o WHERE k = 2; INSERT INTO check.o (k) VALUES (4); "+
			"INSERT INTO check.o (k) VALUES (-2); INSERT INTO check.o (k) VALUES (9); "+
			"SELECT k FROM check.o WHERE k BETWEEN -1 AND 5 ORDER BY k DESC LIMIT 4", 0, []string{"4", "3", "1", "0"})
		s.play(`
			SELECT token(k) FROM check.o WHERE k = 3 => 3
			SELECT k FROM check.o WHERE v = 1 AND k > -5 AND k < 5 ALLOW FILTERING => -1, 1, 3
			SELECT k FROM check.o WHERE g = 1 AND k > -5 AND k < 5 ALLOW FILTERING => -1, 1, 3
			SELECT k FROM check.o WHERE k NOT IN (0, 3) AND k >= 0 AND k < 5 => 1, 4
			INSERT INTO check.o (k, u) VALUES (7, 3) !! duplicate key
			UPDATE check.o SET v = 5 WHERE k = 3 IF v = 1 => True
			SQL: SELECT o.k, w FROM check.o JOIN check.h ON o.k = h.k WHERE w BETWEEN 0 AND 3 => 0|0, 1|1, 3|3
			SQL: SELECT count(*) FROM check.o a JOIN check.o b ON a.k = b.k => 10
			SQL: UPDATE check.o SET v = 8 WHERE k BETWEEN 4 AND 5
			SELECT k FROM check.o WHERE v = 8 => 4
			SELECT k FROM check.o WHERE v = 8 ORDER BY k !! cannot be combined with token() or an index
			SELECT k FROM check.o WHERE v = 8 ORDER BY k ALLOW FILTERING => 4
			DELETE FROM check.o WHERE k > 1 !! partition key
			DELETE FROM check.o WHERE (k) > (1) !! can only select a range of keys
			SELECT k FROM check.h WHERE k > 1 !! Only EQ and IN
			ALTER TABLE check.h SPLIT AT VALUES (1) !! is not ordered
			ALTER TABLE check.o SPLIT AT VALUES (1, 2) !! has 1 columns, but this key has 2 values
			ALTER TABLE check.o SPLIT AT VALUES (null) !! null
			ALTER TABLE check.none SPLIT AT VALUES (1) !! none
			ALTER TABLE IF EXISTS check.none SPLIT AT VALUES (1)
			ALTER TABLE check.o WITH ordered = false !! only in CREATE TABLE
			ALTER TABLE check.h WITH ordered = true !! only in CREATE TABLE
			ALTER TABLE check.o WITH history = '1h' !! History is not supported on ordered tables
			CREATE MATERIALIZED VIEW check.m AS SELECT k, v FROM check.o WHERE k IS NOT NULL AND v IS NOT NULL \
				PRIMARY KEY (v, k) !! not supported on ordered tables
			CREATE TABLE check.bad (k decimal PRIMARY KEY) WITH ordered = true !! cannot have column k of type decimal
			CREATE TABLE check.bad (k int PRIMARY KEY) WITH ordered = true AND memory = true !! not supported on ordered tables
			CREATE TABLE check.bad (k int PRIMARY KEY) WITH ordered = {'shards': 257} !! shards
			CREATE SCHEMA pg
			CREATE TABLE pg.p (id serial PRIMARY KEY, name text NOT NULL) WITH ordered = true
			INSERT INTO pg.p (name) VALUES ('a')
			` + beginSQL + `INSERT INTO pg.p (name) VALUES ('c'); SELECT name FROM pg.p ORDER BY id DESC LIMIT 1 => c
			TRUNCATE check.o
			SELECT k FROM check.o WHERE k > 0 =>`)
		for query, want := range map[string]string{"WHERE k > 1": "by key range", "ORDER BY k DESC LIMIT 3": "in key order"} {
			if plan := s.must(consistency.One, chooseSQL+"EXPLAIN SELECT * FROM check.o "+query); !strings.Contains(fmt.Sprint(plan), want) {
				t.Errorf("the plan of %s lacks %q: %v", query, want, plan)
			}
		}
		if status, body := s.postTo(1, "/v1/spans/check/h/split?at=1"); status != http.StatusBadRequest || !strings.Contains(body, "not an ordered") {
			t.Errorf("the split of a hashed table: status %d: %s", status, body)
		}
	})
}

// A move to a node that is down cannot end. It is cancelled, and the rows stay where they are.
func TestStalledSpanMoveIsCancelled(t *testing.T) {
	tellTopology(t, "dc1 dc1 dc1", 0, "'dc1': 1", func(s topologyStory) {
		s.play("CREATE TABLE check.o (k bigint PRIMARY KEY) WITH ordered = true\nINSERT INTO check.o (k) VALUES (1)")
		const move = "/v1/spans/check/o/move?after=0&through=5&to=%s"
		s.mustPost(1, move, ip(1))
		time.Sleep(aMove)
		before := s.spansOf("o")
		s.kill(3)
		s.mustPost(1, move, ip(3))
		time.Sleep(aMove)
		if _, body := s.get(ip(1), "/v1/ring-plan"); !strings.Contains(body, `"moving_to":["`+ip(3)) {
			t.Errorf("the ring does not show the move: %s", body)
		}
		time.Sleep(2 * aMove)
		if after := s.spansOf("o"); !slices.Equal(after, before) {
			t.Errorf("the spans are %v, want %v", after, before)
		}
		s.play("SELECT k FROM check.o WHERE k = 1 => 1")
	})
}

// A table that grows, here with keys of one token, is split and spread with no operator, and its spans merge once it is empty.
func TestSpansFollowTheSize(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const nodes, rows, spanSize = 4, 400, 1 << 20
	tellTopology(t, "dc1 dc1 dc1 dc1", 0, "'dc1': 1", func(s topologyStory) {
		for i := 1; i <= nodes; i++ {
			s.start(i, func(c *config.Config) { c.SpanSize, c.SpanBalanceInterval = spanSize, config.Duration(10*time.Second) })
		}
		s.play("CREATE TABLE check.o (k text PRIMARY KEY, v blob) WITH ordered = true")
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 8<<10)
		var want []string
		for k := range rows {
			_, _ = random.Read(value) // it never fails
			want = append(want, fmt.Sprintf("https://example.org/%09d", k*k*k))
			s.must(consistency.One, fmt.Sprintf("INSERT INTO check.o (k, v) VALUES ('%s', 0x%x)", want[k], value))
		}
		for range 4 {
			for i := 1; i <= nodes; i++ {
				s.mustPost(i, "/v1/flush")
			}
			time.Sleep(aMove)
		}
		s.await(quietBound, "quiet", s.unquiet)
		st, held := s.node(1).MetadataState(), map[string]float64{}
		spans := s.spansOf("o")
		for _, k := range want {
			at := s.behind("o", []byte(k))
			held[ip(s.replicasOf("o", at.Token, []byte(at.Key))[0])]++
		}
		for _, m := range st.Members {
			if held[m.Address] > 1.25*rows/nodes {
				t.Errorf("%s holds %v of %d rows in the spans %v", m.Address, held[m.Address], rows, spans)
			}
		}
		s.wantPaged("SELECT k FROM check.o", 50, want)
		s.play("TRUNCATE check.o")
		time.Sleep(3 * aMove)
		if after := s.spansOf("o"); len(spans) < nodes || len(after) != 1 {
			t.Errorf("the table had %d spans, and has %d when it is empty", len(spans), len(after))
		}
	})
}

// Keys with one long prefix have one token. Spans among them are repaired, moved, indexed and searched like any others.
func TestKeysWithOneToken(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows, batch, prefix = 600, 50, "https://example.org/"
	tellTopology(t, "dc1 dc1 dc1 dc1 dc1", 0, "'dc1': 3", func(s topologyStory) {
		s.start(1, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		s.play(`
			CREATE TABLE check.o (k text PRIMARY KEY, v int, odd int, e vector<float, 2>) WITH ordered = true
			CREATE INDEX ON check.o (v) USING 'sai'
			CREATE INDEX ON check.o (e) USING 'sai'`)
		split := func(every int) {
			var at []string
			for i := every; i < rows; i += every {
				at = append(at, fmt.Sprintf("('%s%03d')", prefix, i))
			}
			s.play("ALTER TABLE check.o SPLIT AT VALUES " + strings.Join(at, ", "))
			time.Sleep(aMove)
		}
		var want, sevens []string
		write := func(every int) {
			for from := 0; from < rows; from += batch {
				cql := "BEGIN UNLOGGED BATCH"
				for i := from; i < from+batch; i += every {
					k := fmt.Sprintf("%s%03d/%d", prefix, i, every)
					cql += fmt.Sprintf(" INSERT INTO check.o (k, v, odd, e) VALUES ('%s', %d, %d, [%d, 100]);", k, i%100, i%2, i*every)
					if want = append(want, k); i%100 == 7 {
						sevens = append(sevens, k)
					}
				}
				s.must(consistency.Quorum, cql+" APPLY BATCH")
			}
		}
		wantThreeCopies := func(when string) {
			copies := 0
			for i := 1; i <= 5; i++ {
				sum, err := s.node(i).Checksum(t.Context(), "check", "o")
				s.ok(err)
				copies += sum.Rows
			}
			if copies != 3*len(want) {
				t.Errorf("%s, the nodes have %d copies of %d rows", when, copies, len(want))
			}
		}
		split(110)
		write(1)
		s.kill(2)
		write(17)
		s.start(2, nil)
		slices.Sort(want)
		s.mustPost(1, "/v1/repair/check/o")
		time.Sleep(aMove)
		wantThreeCopies("after the repair")
		split(70)
		wantThreeCopies("after the moves")
		s.wantPaged("SELECT k FROM check.o WHERE k >= '"+prefix+"'", 100, want)
		s.wantPaged("SELECT k FROM check.o WHERE v = 7", 2, sevens)
		s.wantPaged("SELECT k FROM check.o WHERE v > 6 AND v < 8", 2, sevens)
		for query, nearest := range map[string][]string{
			"ORDER BY e ANN OF [70.2, 100] LIMIT 3":                               {prefix + "070/1", prefix + "071/1", prefix + "069/1"},
			"WHERE odd = 1 ORDER BY e ANN OF [70.2, 100] LIMIT 1 ALLOW FILTERING": {prefix + "071/1"},
		} {
			if n := s.vectorSearches(func() { s.wantPaged("SELECT k FROM check.o "+query, 0, nearest) }); n <= 3 {
				t.Errorf("%s: %d replicas were searched, so all spans but the first were read whole", query, n)
			}
		}
		s.wantPaged(chooseSQL+"SELECT count(*) FROM check.o", 0, []string{fmt.Sprint(len(want))})
		if _, body := s.get(ip(1), "/v1/ring-plan"); !strings.Contains(body, `"from":"\"`+prefix+`140\""`) {
			t.Errorf("the ring does not show where the spans begin: %s", body)
		}
	})
}

// vectorSearches returns how many ranges the replicas search by their vectors while a function runs.
func (s topologyStory) vectorSearches(run func()) int {
	total := func() (sum int) {
		for i := 1; i <= len(s.machines); i++ {
			_, metrics := s.get(ip(i), "/metrics")
			for _, part := range strings.Split(metrics, "\nnodedb_storage_vector_searches_total{")[1:] {
				n, _ := strconv.Atoi(strings.Fields(part)[1]) // a count of 0 fails the test
				sum += n
			}
		}
		return sum
	}
	before := total()
	run()
	return total() - before
}

// A node with a third of the ring may have all of an ordered table.
func TestRemovalNamesLostSpans(t *testing.T) {
	tellTopology(t, "dc1 dc1 dc1", 0, "'dc1': 1", func(s topologyStory) {
		s.play("CREATE TABLE check.o (at timestamp PRIMARY KEY) WITH ordered = true\n" +
			"CREATE TABLE check.kept (k int PRIMARY KEY) WITH ordered = true")
		const move = "/v1/spans/check/%s/move?after=%d&through=%d&to=%s"
		s.mustPost(1, move, "kept", vnodes.MinToken, vnodes.MaxToken, ip(1))
		s.mustPost(1, move, "o", vnodes.MinToken, vnodes.MaxToken, ip(1))
		s.mustPost(1, move, "o", 86_400_000-1, vnodes.MaxToken, ip(3))
		time.Sleep(aMove)
		if _, body := s.get(ip(1), "/v1/ring-plan"); !strings.Contains(body, `"from":"1970-01-02`) {
			t.Errorf("the ring does not show the time at which a span begins: %s", body)
		}
		s.kill(3)
		time.Sleep(aMove)
		if _, body := s.sendTo(1, http.MethodDelete, "/v1/ring/"+ip(3)+"?accept_data_loss=true"); !strings.Contains(body, `"spans":"o (1 of 2)"`) {
			t.Errorf("the removal does not name the lost span: %s", body)
		}
	})
}
