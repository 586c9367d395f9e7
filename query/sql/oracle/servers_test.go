package oracle

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
)

var (
	postgresHost = flag.String("postgres", "", "the host of a real PostgreSQL 15 (PGPORT sets its port)")
	record       = flag.Bool("record", false, "write the answers of -postgres to testdata")
)

var nodeAddress = loopback.Or(fmt.Sprintf("127.61.%d.%d", 1+os.Getpid()%250, 1+os.Getpid()/250%250))

// sessionSetup lists the statements that start each session with nodedb.
var sessionSetup []string

// sameType maps the PostgreSQL types that nodedb lacks to the types that it reports instead.
var sameType = map[string]string{"varchar": "text", "bpchar": "text", "_varchar": "_text"}

func startNode(t *testing.T, edits ...func(*node.Options)) *node.Node {
	c := config.Default()
	c.Listen, c.Data, c.PostgresPort = nodeAddress, "data", 15432
	c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 0, 0
	options := node.Options{
		Host:   testhost.New(t),
		Config: c, FS: disk.Crashable(), Progress: func(string) {}, Fatal: func(err error) { t.Error(err) },
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	}
	for _, edit := range edits {
		edit(&options)
	}
	n, err := node.Start(t.Context(), options)
	check(t, err)
	t.Cleanup(func() { check(t, n.Close(context.Background())) })
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// session is a connection to nodedb or to PostgreSQL.
type session struct {
	t     *testing.T
	conn  *pgconn.PgConn
	setup []string
}

func connect(t *testing.T, options string, setup ...string) *session {
	conn, err := pgconn.Connect(t.Context(), "sslmode=disable user=postgres "+options)
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close(context.Background())) })
	s := &session{t, conn, setup}
	s.must(setup...)
	return s
}

// nodedbSession connects to the node, in a new keyspace if one is named.
func nodedbSession(t *testing.T, keyspace string) *session {
	s := connect(t, "port=15432 dbname=nodedb host="+nodeAddress, sessionSetup...)
	if keyspace != "" {
		s.must("CREATE KEYSPACE "+keyspace+" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
			"USE "+keyspace)
	}
	return s
}

// postgresSession connects to PostgreSQL, in a new schema if one is named.
func postgresSession(t *testing.T, schema string) *session {
	s := connect(t, "dbname=postgres timezone=UTC statement_timeout=10s host="+*postgresHost)
	if schema != "" {
		s.must("DROP SCHEMA IF EXISTS "+schema+" CASCADE", "CREATE SCHEMA "+schema, "SET search_path = "+schema)
	}
	return s
}

func (s *session) must(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		if a := s.ask(statement); a.state != "" {
			s.t.Fatalf("%s: %s", statement, a)
		}
	}
}

// answer is the outcome of a statement: an error, a command tag, or rows.
type answer struct {
	state   string   // the SQLSTATE of an error
	message string   // not recorded or compared
	head    string   // the types of the columns, or the command tag
	rows    []string // the cells, joined by separator
}

const separator = " | "

func (a answer) String() string {
	if a.state != "" {
		return strings.TrimSpace("error " + a.state + " " + a.message)
	}
	return a.head + ": " + strings.Join(a.rows, "; ")
}

var (
	knownTypes = pgtype.NewMap()
	orderBy    = regexp.MustCompile(`(?i)\border by\b`)
	plainCell  = regexp.MustCompile(`^[^\s"|\pC]([^|\pC]*[^\s|\pC])?$`)
)

// ask runs a simple query, and returns the outcome of its last statement.
func (s *session) ask(statement string) (a answer) {
	results := s.conn.Exec(s.t.Context(), statement)
	for results.NextResult() {
		a = readAnswer(results.ResultReader())
	}
	err := results.Close()
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return answer{state: e.Code, message: e.Message}
	} else if err != nil {
		s.t.Fatalf("%s: %v", statement, err)
	}
	if !orderBy.MatchString(statement) {
		slices.Sort(a.rows)
	}
	return a
}

// call runs a generated statement, and undoes any SET that it starts with.
func (s *session) call(statement string) answer {
	if strings.HasPrefix(statement, "SET ") {
		defer s.must(append([]string{"RESET ALL"}, s.setup...)...)
	}
	return s.ask(statement)
}

func readAnswer(r *pgconn.ResultReader) (a answer) {
	var names []string
	for _, f := range r.FieldDescriptions() {
		name := strconv.Itoa(int(f.DataTypeOID))
		if t, ok := knownTypes.TypeForOID(f.DataTypeOID); ok {
			name = t.Name
		}
		names = append(names, name)
	}
	for r.NextRow() {
		var cells []string
		for _, value := range r.Values() {
			switch cell := string(value); {
			case value == nil:
				cells = append(cells, "NULL")
			case cell != "NULL" && plainCell.MatchString(cell):
				cells = append(cells, cell)
			default:
				cells = append(cells, strings.ReplaceAll(strconv.Quote(cell), "|", `\x7c`))
			}
		}
		a.rows = append(a.rows, strings.Join(cells, separator))
	}
	tag, _ := r.Close() // the reader of all results returns the error again
	if a.head = strings.Join(names, separator); names == nil {
		a.head = tag.String()
	}
	return a
}

// verdict is the result of comparing nodedb's answer with PostgreSQL's.
type verdict int

const (
	equal      verdict = iota
	bothRefuse         // with the same SQLSTATE
	otherState         // both refuse, with different SQLSTATEs
	refused            // only nodedb refuses
	otherType          // equal values of different types
	different
	verdicts
)

var verdictNames = [verdicts]string{"equal", "both refuse", "other state", "only nodedb refuses", "other type", "different"}

// tolerance is the relative error allowed in floats that depend on the math library or the order of additions.
const tolerance = 1e-14

func compare(got, want answer, approximately bool) verdict {
	switch {
	case got.state == "XX000": // an internal error is never a refusal
		return different
	case got.state != "" && got.state == want.state:
		return bothRefuse
	case got.state != "" && want.state != "":
		return otherState
	case got.state != "":
		return refused
	case want.state != "":
		return different
	}
	types := strings.Split(want.head, separator)
	sameRow := func(a, b string) bool { return a == b || approximately && closeRows(a, b, types) }
	if !slices.EqualFunc(got.rows, want.rows, sameRow) {
		return different
	}
	if !slices.EqualFunc(strings.Split(got.head, separator), types, func(a, b string) bool { return a == b || a == sameType[b] }) {
		return otherType
	}
	return equal
}

func closeRows(got, want string, types []string) bool {
	a, b := strings.Split(got, separator), strings.Split(want, separator)
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		x, errX := strconv.ParseFloat(a[i], 64)
		y, errY := strconv.ParseFloat(b[i], 64)
		near := errX == nil && errY == nil && !math.IsInf(y, 0) && math.Abs(x-y) <= tolerance*math.Abs(y)
		if a[i] != b[i] && (types[i] != "float8" || !near) {
			return false
		}
	}
	return true
}
