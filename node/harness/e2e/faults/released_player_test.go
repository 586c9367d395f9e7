package faults

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/transcript"
	"github.com/nodedb/nodedb/query/cql/conformance"
)

// superuser is the role of conformance.Runner. Each role's password is its name.
const superuser = "conform"

// player sends scripts to a single node.
type player struct {
	upgrade
	answers map[*scriptStep]string
	// borrowed means that the scripts were recorded elsewhere, so that any step may wait for a lock.
	borrowed bool
}

// startPlayer starts a node with the settings and roles of a corpus.
func startPlayer(t *testing.T, s corpus, binary string) *player {
	flags := map[string]string{"postgres-port": "15432", "commitlog-sync": "periodic"}
	for _, kind := range []string{"write-request", "read-request", "range-request", "native-transport"} {
		flags[kind+"-timeout"] = "30s" // a busy machine must not change an answer
	}
	p := &player{answers: map[*scriptStep]string{}}
	p.upgrade = upgrade{Cluster: e2e.NewCluster(t, 1, flags), t: t, ctx: e2e.Deadline(t, 15*time.Minute)}
	p.Binary = binary
	e2e.Start(t, p.Cluster, p.Nodes...)
	p.must(p.Nodes[0].Await(p.ctx, func(s api.Status) bool { p.from = s.ClusterVersion; return p.from > 0 }))
	if s.settings == "roles.yaml" {
		roles := []string{superuser}
		if strings.HasPrefix(s.name, "privileges") {
			roles = append(roles, "ann", "bob", "cat")
		}
		for _, role := range roles {
			e2e.Exec(t, e2e.Dial(t, p.Nodes[0]),
				fmt.Sprintf("CREATE ROLE %s WITH PASSWORD = '%[1]s' AND LOGIN = true AND SUPERUSER = %t", role, role == superuser))
		}
		p.Connect.User, p.Connect.Password = superuser, superuser
	}
	if s.settings != "" {
		p.Flags["config"] = filepath.Join(*upgradeSource, "testdata/conform", s.settings)
		p.replace(binary)
	}
	return p
}

// replace is a restart without the seconds that draining takes.
func (p *player) replace(binary string) {
	p.Binary = binary
	p.must(p.Nodes[0].Kill())
	p.must(p.Nodes[0].Start(p.ctx))
}

func (p *player) connect(role, database string) (*pgconn.PgConn, error) {
	return pgconn.Connect(p.ctx, fmt.Sprintf("sslmode=disable port=15432 host=%s dbname=%s user=%s password=%[3]s",
		p.Nodes[0].IP, database, cmp.Or(role, superuser)))
}

// play sends the steps of each script that come before the restart, or those after it.
func (p *player) play(scripts []script, restarted bool) {
	monitor, err := p.connect("", "nodedb")
	p.must(err)
	defer func() { _ = monitor.Close(p.ctx) }()
	for _, s := range scripts {
		steps := s.steps[s.restartAt():]
		if !restarted {
			steps = s.steps[:s.restartAt()]
			_, err := monitor.Exec(p.ctx, strings.ReplaceAll(s.create, "%[1]s", s.space)).ReadAll()
			p.must(err)
		}
		switch {
		case len(steps) == 0:
		case steps[0].cql != nil:
			p.playCQL(s.space, steps)
		default:
			p.playSQL(s.space, steps, monitor)
		}
	}
}

// wording matches the texts of errors and warnings, which a release may improve.
var wording = regexp.MustCompile(`(?m)^(error 0x\w+).*|^warning: .*\n`)

func (p *player) playCQL(keyspace string, steps []scriptStep) {
	r, err := conformance.NewRunner(p.ctx, p.Nodes[0].CQL())
	p.must(err)
	defer func() { _ = r.Close() }()
	_, err = r.Answer(p.ctx, &conformance.Step{Statement: "USE " + keyspace})
	p.must(err)
	for i := range steps {
		lines, err := r.Answer(p.ctx, steps[i].cql)
		p.must(err)
		p.answers[&steps[i]] = wording.ReplaceAllString(strings.Join(lines, "\n"), "$1")
	}
}

func (p *player) playSQL(database string, steps []scriptStep, monitor *pgconn.PgConn) {
	open, waiting := map[string]*transcript.Conn{}, map[*transcript.Conn]bool{}
	hangUp := func() {
		for _, c := range open {
			_ = c.Conn().SetDeadline(time.Now().Add(time.Minute)) // the server may have closed it
			_ = c.Conn().(*net.TCPConn).CloseWrite()
		}
		p.must(monitor.Conn().SetDeadline(time.Time{}))
		for _, c := range open {
			// The node closes its side once it has ended the session, whose locks the next one would meet.
			_, _ = io.Copy(io.Discard, c.Conn())
			_ = c.Conn().Close()
		}
		clear(open)
	}
	defer hangUp()
	for i := range steps {
		step := &steps[i]
		if step.hangUp {
			hangUp()
		}
		if open[step.conn] == nil {
			c, err := p.connect(step.role, database)
			if err != nil {
				p.answers[step] = p.refusal(err)
				continue
			}
			open[step.conn] = &transcript.Conn{PgConn: c}
		}
		if c := open[step.conn]; !waiting[c] || step.text == "..." { // a connection that waits takes no statement
			p.answers[step] = p.send(c, step, monitor)
			waiting[c] = p.answers[step] == "waits"
		}
	}
}

func (p *player) send(c *transcript.Conn, step *scriptStep, monitor *pgconn.PgConn) string {
	text := step.text
	switch {
	case !step.messages:
		return p.query(c.PgConn, text)
	case step.waits || p.borrowed:
		return c.Send(text, monitor)
	}
	return transcript.Exchange(c.PgConn, text)
}

// refusal returns the SQLSTATE of an error. Any other error ends the test.
func (p *player) refusal(err error) string {
	refused, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		p.t.Fatal(err)
	}
	return "ERROR " + refused.Code
}

// query returns the tags, columns and rows of statements. Rows are sorted unless the text has an ORDER BY.
func (p *player) query(c *pgconn.PgConn, text string) string {
	results, err := c.Exec(p.ctx, text).ReadAll()
	if err != nil {
		return fmt.Sprintf("%s, %c", p.refusal(err), c.TxStatus())
	}
	var parts []string
	for _, r := range results {
		parts = append(parts, r.CommandTag.String())
		for _, f := range r.FieldDescriptions {
			parts = append(parts, fmt.Sprint(f.Name, ":", f.DataTypeOID))
		}
		first := len(parts)
		for _, row := range r.Rows {
			cells := slices.Repeat([]string{"NULL"}, len(row))
			for i, value := range row {
				if value != nil {
					cells[i] = fmt.Sprintf("%q", value)
				}
			}
			parts = append(parts, fmt.Sprint(cells))
		}
		if !strings.Contains(text, "ORDER BY") {
			slices.Sort(parts[first:])
		}
	}
	return strings.Join(parts, " ")
}

// contents reads each table and view of the scripts. It also tries writes that it rolls back, which evaluate the
// defaults, constraints and indexes. The answers are by file and table.
func (p *player) contents(scripts []script) map[string]string {
	answers := map[string]string{}
	for _, s := range scripts {
		c, err := p.connect("", s.space)
		p.must(err)
		schemas := "= '" + s.space + "'"
		if s.create == inDatabase {
			schemas = "NOT IN ('pg_catalog', 'information_schema')"
		}
		tables, err := c.Exec(p.ctx, "SELECT quote_ident(table_schema) || '.' || quote_ident(table_name) "+
			"FROM information_schema.tables WHERE table_schema "+schemas).ReadAll()
		p.must(err)
		for _, row := range tables[0].Rows {
			table := string(row[0])
			answer := p.query(c, "SELECT * FROM "+table)
			for _, rows := range []string{"DEFAULT VALUES", "SELECT * FROM " + table + " ORDER BY 1 LIMIT 1"} {
				if s.create == inDatabase || s.create == inSchema { // a keyspace has no rollback
					outcome := p.query(c, "BEGIN; INSERT INTO "+table+" "+rows)
					p.query(c, "ROLLBACK")
					// The values of sequences depend on restarts, and so may or may not violate a constraint.
					if strings.HasPrefix(outcome, "ERROR") && !strings.HasPrefix(outcome, "ERROR 2") {
						answer += ", INSERT: " + outcome
					}
				}
			}
			answers[s.file+":"+s.space+":"+table] = answer
		}
		p.must(c.Close(p.ctx))
	}
	return answers
}
