package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	commands "github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/wire"
)

// retryBound is how long a request that has to succeed may fail for reasons that pass, such as timeouts.
const retryBound = 30 * time.Second

// send runs a statement once, and reads all its pages.
func (r *productRun) send(via int, s history.Statement) (rows []string, err error) {
	s.PageSize = r.setup.number("page")
	for {
		result := r.nodes.all[via].client.Run(context.Background(), &s)
		if result.Err != nil {
			return nil, result.Err
		}
		rows = append(rows, result.Rows...)
		if s.PageState = result.PageState; s.PageState == nil {
			r.result.statements[s.CQL] = true
			return rows, nil
		}
	}
}

func hasCode(err error, codes ...wire.ErrorCode) bool {
	e, ok := errors.AsType[*wire.Error](err)
	for _, code := range codes {
		if ok && e.Code == code {
			return true
		}
	}
	return false
}

// rejected reports whether the database has refused a statement as such, so that repeating it is of no use.
func rejected(err error) bool {
	return hasCode(err, wire.CodeInvalid, wire.CodeSyntax, wire.CodeConfig, wire.CodeAlreadyExists, wire.CodeUnauthorized)
}

// insist repeats an idempotent statement until it succeeds. It heals the fault first unless the table has to work
// in spite of it. t is nil for a system table.
func (r *productRun) insist(via int, t *model.Table, s history.Statement) (rows []string) {
	r.await("unavailable", retryBound, func() string {
		var err error
		if rows, err = r.send(via, s); err == nil {
			return ""
		}
		if rejected(err) && !strings.Contains(err.Error(), "being built") {
			r.failf("refused", "%s: %v", s.CQL, err)
		}
		if !r.tolerates(t) {
			r.heal()
		}
		return fmt.Sprintf("%s at %v through node %d: %v", s.CQL, s.Level, via, err)
	})
	return rows
}

// tolerates reports whether requests to a table have to succeed under the present fault.
func (r *productRun) tolerates(t *model.Table) bool {
	if r.healthy() {
		return true
	}
	if lost := r.fault.failover.datacenter; lost != "" {
		return t != nil && r.failedOver() && r.ring.Holds(r.placed(t)) == model.Accept && r.placed(t)[opposite(lost)] > 0
	}
	avoided := r.seenDown() || len(r.fault.active) == 1 && r.hasFault("hang")
	return t != nil && avoided && !r.moves.running && r.ring.Replicas(r.placed(t)) > r.placed(t).Quorum()
}

// placed returns the replication of a table.
func (r *productRun) placed(t *model.Table) model.Replication {
	if t.Everywhere {
		return r.ring.Everywhere()
	}
	return r.db[t.Keyspace].Replication
}

// level returns QUORUM, or all replicas where a table has fewer than a quorum. Reads and writes at it intersect.
func (r *productRun) level(t *model.Table) consistency.Level {
	if r.moves.changesLevels {
		r.settle()
	}
	replication := r.placed(t)
	if r.ring.Replicas(replication) >= replication.Quorum() {
		return consistency.Quorum
	}
	return []consistency.Level{consistency.One, consistency.Two, consistency.Three}[r.ring.Replicas(replication)-1]
}

// local reads a system table.
func (r *productRun) local(via int, cql string) []string {
	return r.insist(via, nil, history.Statement{CQL: cql, Level: consistency.One})
}

// ddl runs a schema change and judges the answer.
func (r *productRun) ddl(verdict model.Verdict, format string, args ...any) stepOutcome {
	if r.needMetadata(); verdict != model.Accept {
		r.heal() // after a timeout, a refusal could not be told from "that is done already"
	}
	s := history.Statement{CQL: fmt.Sprintf(format, args...), Level: consistency.One}
	via := r.usable()[r.next()%len(r.usable())]
	_, err := r.send(via, s)
	if err != nil && !rejected(err) && verdict == model.Accept {
		r.heal()
		r.await("unavailable", retryBound, func() string {
			if _, err = r.send(via, s); err != nil && !rejected(err) {
				return fmt.Sprintf("%s: %v", s.CQL, err)
			}
			return ""
		})
		err = nil // the next check compares the schema
	}
	if err != nil && !rejected(err) {
		r.failf("unavailable", "%s: %v", s.CQL, err)
	}
	r.awaitContact()
	return r.judge(verdict, s.CQL, err)
}

// requestLine matches the start of an HTTP request.
var requestLine = regexp.MustCompile(`^([A-Z]+ /[^ ?]*)\S* HTTP/1`)

// watchedConn reports the HTTP requests that are written to it.
type watchedConn struct {
	net.Conn
	seen map[string]bool
}

func (c watchedConn) Write(b []byte) (int, error) {
	if match := requestLine.FindSubmatch(b); match != nil {
		c.seen[string(match[1])] = true // goroutines of a simulation share one processor
	}
	return c.Conn.Write(b)
}

func (r *productRun) dialHTTP(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := r.w.ports.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return watchedConn{conn, r.result.requests}, nil
}

// httpAnswer is a node's answer. The status is 0 if there was none.
type httpAnswer struct {
	status int
	body   string
}

func (a httpAnswer) err() error {
	if a.status == http.StatusOK {
		return nil
	}
	return fmt.Errorf("HTTP %d: %s", a.status, strings.TrimSpace(a.body))
}

// request sends "METHOD /path" to a node. Bytes go as protobuf, and any other body but a string as JSON.
// key is an Idempotency-Key, or "".
func (r *productRun) request(via int, route string, body any, key string) httpAnswer {
	return r.w.request(r.dialHTTP, via, route, body, key)
}

// dialer connects to a node's port.
type dialer = func(ctx context.Context, network, addr string) (net.Conn, error)

// withHeader is the body of a request that has further header fields.
type withHeader struct {
	body   any
	header http.Header
}

func (w *world) request(dial dialer, via int, route string, body any, key string) httpAnswer {
	method, path, _ := strings.Cut(route, " ")
	header := http.Header{}
	if wrapped, ok := body.(withHeader); ok {
		body, header = wrapped.body, wrapped.header.Clone()
	}
	text, isText := body.(string)
	kind := "text/csv"
	sent := text
	if message, isProtobuf := body.([]byte); isProtobuf {
		sent, text, kind = string(message), fmt.Sprintf("(%d bytes)", len(message)), "application/x-protobuf"
	} else if !isText && body != nil {
		raw, _ := json.Marshal(body) // maps of strings
		sent, text, kind = string(raw), string(raw), "application/json"
	}
	request, err := http.NewRequest(method, "http://"+ip(via)+":8181"+path, strings.NewReader(sent))
	if err != nil {
		panic(err)
	}
	request.Header = header
	request.Header.Set("Content-Type", kind)
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}
	transport := &http.Transport{DialContext: dial}
	defer transport.CloseIdleConnections()
	var answer httpAnswer
	response, err := (&http.Client{Transport: transport, Timeout: 2 * time.Minute}).Do(request)
	if err == nil {
		var raw []byte
		raw, err = io.ReadAll(response.Body)
		err = errors.Join(err, response.Body.Close())
		answer = httpAnswer{response.StatusCode, string(raw)}
	}
	if err != nil {
		answer = httpAnswer{body: err.Error()}
	}
	w.history.say("HTTP via %d: %s %s: %d %.300s", via, route, text, answer.status, realMemory.ReplaceAllString(answer.body, ""))
	return answer
}

// realMemory matches figures of the real process, which would give two runs of a seed different histories.
var realMemory = regexp.MustCompile(`"heap_bytes":\d+,"memory_bytes":\d+,`)

// admin sends a request that has to succeed, and returns the answer's body.
func (r *productRun) admin(via int, format string, args ...any) string {
	route := fmt.Sprintf(format, args...)
	answer := r.request(via, route, nil, "")
	r.judge(model.Accept, route, answer.err())
	return answer.body
}

// command runs `nodedb backup` or `nodedb restore` with --json, and returns what it printed.
func (r *productRun) command(name string, args ...string) (string, error) {
	var out bytes.Buffer
	program := commands.Program{
		Me: &credentials.Me{}, Dial: r.dialHTTP,
		Interruptible: func() (context.Context, context.CancelFunc) {
			return context.WithTimeout(context.Background(), time.Hour)
		},
	}
	app := &cli.App{
		Name: "nodedb", Writer: &out, ErrWriter: &out,
		Commands: []*cli.Command{commands.BackupCommand(program), commands.RestoreCommand(program),
			commands.ChangesCommand(program), commands.VerifyCommand(program)},
		ExitErrHandler: func(*cli.Context, error) {},
	}
	line := append(strings.Fields("nodedb "+name+" --json"), args...)
	err := app.Run(line)
	told := fmt.Sprintf("%s: %v %s", strings.Join(line, " "), err, strings.Join(strings.Fields(out.String()), " "))
	r.w.history.say("%s", strings.ReplaceAll(told, r.folder, "")) // the folder differs from run to run
	return out.String(), err
}
