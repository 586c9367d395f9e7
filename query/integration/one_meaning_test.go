package integration

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file sends drawn statements through every client, in both languages and to both engines, and compares what they
// match and store. It has no expected answers. one_meaning_draw_test.go draws the tables and the statements.

var (
	meaningSeed  = flag.Uint64("meaning-seed", 1, "the first seed of TestAStatementHasOneMeaning")
	meaningSeeds = flag.Int("meaning-seeds", 0, "how many seeds it runs; 0: by the scale")
)

// sender is one client with one language. It returns the first column of a result, an integer or noNumber.
type sender struct {
	name   string
	inside bool // it has entered the database
	send   func(text string) ([]int, error)
}

// noNumber stands for null, which a partition with only static values has in the column n.
const noNumber = -1

// refusedError is a node's refusal of a statement. Any other error fails the test.
type refusedError struct{ error }

func cqlSender(t *testing.T, addr string, o wire.ClientOptions, language string) func(string) ([]int, error) {
	o.Version = wire.V4
	c, err := wire.Dial(t.Context(), addr, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	send := func(text string) (numbers []int, _ error) {
		res, err := c.Query(t.Context(), text, &wire.Params{Consistency: 4})
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code >= wire.CodeSyntax {
			return nil, refusedError{err}
		} else if err != nil || !strings.HasPrefix(text, "SELECT") {
			return nil, err
		}
		for res.Next() {
			v := res.Row()[0]
			if n, err := strconv.Atoi(string(v)); err == nil && o.Database != "" { // there, values come as text
				numbers = append(numbers, n)
			} else if v != nil {
				numbers = append(numbers, int(types.Int32(v)))
			} else {
				numbers = append(numbers, noNumber)
			}
		}
		return numbers, res.Err()
	}
	if _, err := send("SET language = '" + language + "'"); err != nil {
		t.Fatal(err)
	}
	return send
}

func httpSender(t *testing.T, url string, members map[string]string) func(string) ([]int, error) {
	return func(text string) (numbers []int, _ error) {
		members["cql"] = text
		body, _ := json.Marshal(members)
		res, err := http.Post(url+"/v1/query", "application/json", strings.NewReader(string(body)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }()
		var answer struct {
			Rows   []struct{ N *int }
			Detail string
		}
		switch err := json.NewDecoder(res.Body).Decode(&answer); {
		case err != nil:
			return nil, err
		case res.StatusCode >= http.StatusInternalServerError:
			return nil, errors.New(answer.Detail)
		case res.StatusCode != http.StatusOK:
			return nil, refusedError{errors.New(answer.Detail)}
		}
		for _, row := range answer.Rows {
			numbers = append(numbers, *cmp.Or(row.N, new(noNumber)))
		}
		return numbers, nil
	}
}

func postgresSender(t *testing.T, url, language string) func(string) ([]int, error) {
	c, err := pgconn.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Conn().Close() })
	send := func(text string) (numbers []int, _ error) {
		results, err := c.Exec(t.Context(), text).ReadAll()
		if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code[0] <= '4' {
			return nil, refusedError{err}
		} else if err != nil {
			return nil, err
		}
		for _, row := range results[0].Rows {
			n, err := strconv.Atoi(string(row[0]))
			if err != nil {
				n = noNumber
			}
			numbers = append(numbers, n)
		}
		return numbers, nil
	}
	if _, err := send("SET language = '" + language + "'"); err != nil {
		t.Fatal(err)
	}
	return send
}

// meanings is a node with all its clients.
type meanings struct {
	*testing.T
	senders []sender
	// outside and inside are PostgreSQL clients, which define the tables and read what is stored.
	outside, inside *pgconn.PgConn
	// tally counts statements by their sender or clause: those that were refused, and those that ran.
	tally map[string][2]int
}

func startMeanings(t *testing.T) *meanings {
	host := address
	free, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(free.Addr().String())
	_ = free.Close()
	db := nodetest.Start(t, nodetest.Setting("listen", host), nodetest.Setting("postgres_port", port))
	db.Exec("CREATE KEYSPACE ks; CREATE SCHEMA s; CREATE DATABASE d")
	m, cql, url := &meanings{T: t, tally: map[string][2]int{}}, db.Hosts()[0], "postgres://app@"+host+":"+port+"/"
	for _, language := range []string{"auto", "sql"} {
		shell := wire.ClientOptions{Direct: true, SQLSession: language == "sql"}
		m.senders = append(m.senders,
			sender{"driver " + language, false, cqlSender(t, cql, wire.ClientOptions{}, language)},
			sender{"shell " + language, false, cqlSender(t, cql, shell, language)},
			sender{"HTTP " + language, false, httpSender(t, db.URL(), map[string]string{"language": language})},
			sender{"psql " + language, false, postgresSender(t, url+"nodedb", language)},
			sender{"psql inside " + language, true, postgresSender(t, url+"d", language)})
	}
	m.senders = append(m.senders,
		sender{"shell inside", true, cqlSender(t, cql, wire.ClientOptions{SQLSession: true, Database: "d"}, "sql")},
		sender{"HTTP inside", true, httpSender(t, db.URL(), map[string]string{"database": "d"})})
	for database, c := range map[string]**pgconn.PgConn{"nodedb": &m.outside, "d": &m.inside} {
		if *c, err = pgconn.Connect(t.Context(), url+database); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = (*c).Conn().Close() })
	}
	return m
}

// own runs a statement that must succeed, and returns its rows in order. "#" is the table's name.
func (m *meanings) own(d *drawnTable, text string) (rows []string) {
	m.Helper()
	c, inside := m.outside, d.namespace == "d"
	if inside {
		c = m.inside
	}
	results, err := c.Exec(m.Context(), d.named(text, inside)).ReadAll()
	if err != nil {
		m.Fatalf("%s: %v\n%s", text, err, d)
	}
	for _, row := range results[len(results)-1].Rows {
		rows = append(rows, fmt.Sprintf("%q", row))
	}
	slices.Sort(rows)
	return rows
}

// try sends a statement, and counts it under its sender and a kind. It reports false for a refusal.
func (m *meanings) try(d *drawnTable, s sender, kind, text string) (numbers []int, ran bool) {
	numbers, err := s.send(d.named(text, s.inside))
	if _, refused := errors.AsType[refusedError](err); err != nil && !refused {
		m.Fatalf("%s: %s: %v\n%s", s.name, text, err, d)
	}
	for _, name := range []string{s.name, kind} {
		counts := m.tally[name]
		if err == nil {
			counts[1]++
		} else {
			counts[0]++
		}
		m.tally[name] = counts
	}
	slices.Sort(numbers)
	return numbers, err == nil
}

// sendersOf returns the clients that can name a table.
func (m *meanings) sendersOf(d *drawnTable) []sender {
	return slices.DeleteFunc(slices.Clone(m.senders), func(s sender) bool { return s.inside && d.namespace != "d" })
}

// outcomes has the statements and senders that led to each result.
type outcomes map[string][]string

func (o outcomes) add(result any, how string) {
	o[fmt.Sprint(result)] = append(o[fmt.Sprint(result)], how)
}

func (m *meanings) requireOne(d *drawnTable, o outcomes, what string) {
	if len(o) < 2 {
		return
	}
	for _, result := range slices.Sorted(maps.Keys(o)) {
		what += fmt.Sprintf("\n  %s\n      by %s", result, strings.Join(o[result][:min(len(o[result]), 4)], "; "))
	}
	m.Errorf("%s\n%s", what, d)
}

// ask sends a condition under every clause. Each client gets some of the clauses.
func (m *meanings) ask(d *drawnTable, condition string, o outcomes, stage string) {
	senders := m.sendersOf(d)
	first := d.IntN(len(senders))
	for i, clause := range furtherClauses {
		s, text := senders[(first+i)%len(senders)], strings.ReplaceAll(clause, "@", condition)
		if i == 0 { // CQL answers it, if it can
			s = senders[0]
		}
		if numbers, ran := m.try(d, s, clause, text); ran {
			o.add(numbers, s.name+stage+": "+clause)
		}
	}
}

// compareMatches asks each condition before and after the table gets further indexes.
func (m *meanings) compareMatches(d *drawnTable) {
	conditions := map[string]outcomes{}
	for range conditionsPerTable {
		condition := d.condition()
		conditions[condition] = outcomes{}
		m.ask(d, condition, conditions[condition], "")
	}
	for _, create := range d.furtherIndexes() {
		if _, ran := m.try(d, m.senders[0], "CREATE INDEX", create); ran {
			d.history = append(d.history, "then "+create)
		}
	}
	for _, condition := range slices.Sorted(maps.Keys(conditions)) {
		m.ask(d, condition, conditions[condition], " with further indexes")
		m.requireOne(d, conditions[condition], "different rows match "+condition)
	}
}

// compareWrites has each client send a write to the same rows. A refused write must change nothing. Where one client is
// told that a key exists, no other may write.
func (m *meanings) compareWrites(d *drawnTable, w drawnWrite) {
	const all = "SELECT * FROM #"
	before, o := m.own(d, all), outcomes{}
	if w.condition != "" {
		if matches, ran := m.try(d, m.senders[0], "SELECT", "SELECT n FROM # WHERE "+w.condition+" ALLOW FILTERING"); ran {
			w.matches = fmt.Sprint(slices.DeleteFunc(matches, func(n int) bool { return n == noNumber }))
		}
	}
	for _, s := range m.sendersOf(d) {
		var failure error
		send := s.send
		s.send = func(text string) (numbers []int, _ error) {
			numbers, failure = send(text)
			return numbers, failure
		}
		_, ran := m.try(d, s, strings.Fields(w.text)[0], w.text)
		after := m.own(d, all)
		lost := slices.DeleteFunc(slices.Clone(before), func(row string) bool { return slices.Contains(after, row) })
		gained := slices.DeleteFunc(after, func(row string) bool { return slices.Contains(before, row) })
		changed := len(lost)+len(gained) > 0
		if ran || strings.Contains(failure.Error(), "duplicate key") {
			o.add(fmt.Sprint("removes ", lost, ", adds ", gained), s.name)
		}
		if hit := numbersOf(lost); !ran && changed || ran && w.matches != "" && hit != w.matches {
			m.Errorf("%s: %s (%v) changes the rows %s, and SELECT finds %s\n%s", s.name, w.text, failure, hit, w.matches, d)
		}
		if changed {
			m.own(d, "DELETE FROM #")
			m.fill(d)
		}
	}
	m.requireOne(d, o, "different rows are stored by "+w.text)
}

// numbersOf lists the numbers that some rows have in the column n, which no other column has.
func numbersOf(rows []string) string {
	var numbers []int
	for n := firstNumber; n < firstNumber+rowsPerTable; n++ {
		if slices.ContainsFunc(rows, func(row string) bool { return strings.Contains(row, fmt.Sprintf(`"%d"`, n)) }) {
			numbers = append(numbers, n)
		}
	}
	return fmt.Sprint(numbers)
}

func (m *meanings) fill(d *drawnTable) {
	for _, insert := range d.rows {
		if _, err := m.senders[0].send(d.named(insert, false)); err != nil {
			m.Fatalf("%s: %v\n%s", insert, err, d)
		}
	}
}

// TestAStatementHasOneMeaning requires that the table alone decides which rows match and what is stored. A statement may
// be refused instead, but not too many.
func TestAStatementHasOneMeaning(t *testing.T) {
	m, seeds := startMeanings(t), *meaningSeeds
	if seeds == 0 {
		seeds = testscale.Count(12, 12, 1000)
	}
	for seed := *meaningSeed; seed < *meaningSeed+uint64(seeds); seed++ {
		d := drawTable(seed, rand.New(rand.NewPCG(seed, 0)))
		m.own(d, d.history[0])
		for _, create := range d.firstIndexes() {
			if _, ran := m.try(d, m.senders[0], "CREATE INDEX", create); ran {
				d.history = append(d.history, create)
			}
		}
		m.fill(d)
		m.compareMatches(d)
		for _, w := range d.writes() {
			m.compareWrites(d, w)
		}
		m.own(d, "DROP TABLE #")
	}
	for _, name := range slices.Sorted(maps.Keys(m.tally)) {
		refused, ran := m.tally[name][0], m.tally[name][1]
		t.Logf("%5d ran, %5d refused: %s", ran, refused, name)
		least := 0.75
		if !strings.HasPrefix(name, "SELECT ") && strings.ToUpper(name) == name { // the language auto refuses most writes
			least = 0.3
		}
		if seeds >= 12 && float64(ran) < least*float64(ran+refused) {
			t.Errorf("%s: %d of %d statements were refused", name, refused, ran+refused)
		}
	}
}
