package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// valueDriver is a driver, and the program that makes its calls. The program knows no value and checks nothing.
// It speaks the lines of TestClients, and these:
//
//	ways JSON   its first line: driverWays
//	do next     asks for a driverJob, which it ends with ok or fail
//	row JSON    a row that it has read, by the names of the columns
//	do alter    after the first row of a job with Pause
type valueDriver struct {
	name   string
	client client
	// direct and relayed are the versions of CQL's protocol on each route, with a compression after the space. The short form
	// takes the first of each. A PostgreSQL driver has none.
	direct, relayed []string
	lacks           []string // columns whose types the driver can't bind
	// changes has an edge case of a column that the driver itself doesn't keep, and therefore doesn't get.
	changes map[string]any
	// refusal is the driver's own error for a page with other columns than the page before.
	refusal string
}

// driverWays names the calls of a driver. The ways of First read one row only.
type driverWays struct{ Write, Read, First []string }

// driverJob is one request to a program.
type driverJob struct {
	Do  string `json:"do"` // connect, write or read
	Way string `json:"way,omitempty"`

	Host        string `json:"host,omitempty"`
	Port        int    `json:"port,omitempty"`
	Protocol    int    `json:"protocol,omitempty"`
	Compression string `json:"compression,omitempty"`

	Table   string        `json:"table,omitempty"`
	Columns []valueColumn `json:"columns,omitempty"`
	// Statement is an INSERT without its bind parameters, or a SELECT whose one parameter ? is Run.
	Statement string     `json:"statement,omitempty"`
	Rows      []valueRow `json:"rows,omitempty"`
	Texts     []string   `json:"texts,omitempty"` // the rows as statements for the way "literals", or as lines for "COPY text"

	Run      string `json:"run,omitempty"`
	PageSize int    `json:"pageSize,omitempty"`
	Pause    bool   `json:"pause,omitempty"`
}

func valueDrivers(t *testing.T) []valueDriver {
	shared, err := filepath.Abs("python")
	if err != nil {
		t.Fatal(err)
	}
	// in runs another program with a client's installed drivers.
	in := func(c client, run ...string) client {
		c.run, c.env = run, []string{"PYTHONPATH=" + shared}
		return c
	}
	python := func(name, program string, args ...string) client {
		return in(*clientNamed(name), append([]string{"{dir}/venv/bin/python", "{dir}/" + program}, args...)...)
	}
	node := func(program string) client { return in(*clientNamed("node"), "node", "{dir}/"+program) }
	java := func(class string) client {
		path := "{dir}/" + class + ":{dir}/lib/*"
		c := in(*clientNamed("java"), "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", path, class)
		c.build = [][]string{{"javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", "{dir}/lib/*", "-d", class,
			"jobs/Jobs.java", "jobs/" + class + ".java"}}
		return c
	}
	golang := func(tag string) client {
		return client{
			folder: "go", tools: []string{"go"}, pins: []string{"go.sum"},
			install: [][]string{{"go", "mod", "download"}},
			build:   [][]string{{"go", "build", "-tags", tag, "-ldflags=-s -w", "-o", tag}},
			run:     []string{"{dir}/" + tag},
		}
	}
	versions := func(list string) []string { return strings.Split(list, ",") }
	const scanFails = "not enough columns to scan into"
	return []valueDriver{
		{name: "java", client: java("CassandraJobs"), direct: versions("4,5,5 lz4"), relayed: versions("5,4,5 lz4")},
		{name: "pgjdbc", client: java("JdbcJobs")},
		{name: "psycopg3", client: python("postgres", "postgres_jobs.py", "psycopg3")},
		{name: "psycopg2", client: python("postgres", "postgres_jobs.py", "psycopg2")},
		{name: "asyncpg", client: python("postgres", "postgres_jobs.py", "asyncpg")},
		// On protocol 5, this driver drops the start of a segment's header if the rest has not arrived yet.
		{name: "python", client: python("python", "cassandra_jobs.py"), direct: versions("5 lz4,5,4,3"), relayed: versions("4,3")},
		{name: "node-postgres", client: node("postgres_jobs.js")},
		{
			name: "node", client: node("cassandra_jobs.js"), direct: versions("4"), relayed: versions("4"),
			changes: map[string]any{"c_maps": []any{}},
		},
		{name: "pgx", client: golang("pgx"), changes: map[string]any{"c_numeric": "0.00"}},
		{
			name: "gocql1", client: golang("gocql1"), direct: versions("4"), relayed: versions("4"), refusal: scanFails,
			lacks: []string{"c_tuple", "c_vector", "c_text_vector", "c_vectors"},
		},
		{
			name: "gocql2", client: golang("gocql2"), direct: versions("4,5"), relayed: versions("5,4"),
			refusal: scanFails, lacks: []string{"c_tuple"},
		},
	}
}

// driverProgram is a valueDriver's running program.
type driverProgram struct {
	clientRun
	ways driverWays
}

// startProgram starts a program that ends with the test.
func startProgram(t *testing.T, c *client) *driverProgram {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), suiteTimeout)
	p := &driverProgram{clientRun: clientRun{lines: make(chan string)}}
	ended := p.start(t, c.command(ctx, t, slices.Clone(c.run)...))
	t.Cleanup(func() {
		if t.Failed() && len(p.log) > 0 {
			t.Logf("the program wrote:\n%.5000s", strings.Join(p.log, "\n"))
		}
		cancel()
		_ = ended() // it was killed
	})
	if _, ways := p.next(t, "ways"); json.Unmarshal([]byte(ways), &p.ways) != nil || len(p.ways.Write) == 0 {
		t.Fatalf("the program's ways are %s", ways)
	}
	return p
}

// next returns the next line that begins with one of the words, and logs the lines before it.
func (p *driverProgram) next(t *testing.T, words ...string) (word, rest string) {
	t.Helper()
	for line := range p.lines {
		if word, rest, _ = strings.Cut(line, " "); slices.Contains(words, word) {
			return word, rest
		}
		p.log = append(p.log, line)
	}
	t.Fatal("the program has ended")
	return "", ""
}

// perform has the program do a job, and returns the rows that it read, also before an error. It calls paused if the job pauses.
func (p *driverProgram) perform(t *testing.T, job driverJob, paused func()) (rows []map[string]any, err error) {
	t.Helper()
	p.next(t, "do")
	if err := json.NewEncoder(p.answers).Encode(job); err != nil {
		t.Fatal(err)
	}
	for {
		switch word, rest := p.next(t, "row", "do", "ok", "fail"); word {
		case "row":
			var row map[string]any
			if err := json.Unmarshal([]byte(rest), &row); err != nil {
				t.Fatalf("%v: %.200s", err, rest)
			}
			rows = append(rows, row)
		case "do":
			paused()
			if _, err := fmt.Fprintln(p.answers, "ok"); err != nil {
				t.Fatal(err)
			}
		case "ok":
			return rows, nil
		default:
			return rows, errors.New(rest)
		}
	}
}
