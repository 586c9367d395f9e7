package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// via is an interface of nodedb. Requests and answers are in CQL's encoding, and its client translates them.
type via struct {
	name     string
	overHTTP bool
	open     func(ctx context.Context, w *wideRun, ip string) client
	requests []*request // all that it can express, if it has a store of its own instead of tables
}

// client sends statements to one node, and waits for the answers. Safe for concurrent use.
type client struct {
	ask   func(s *statement, c *call) (answer, error)
	close func()
}

const (
	httpPort     = "8181"
	emptyPort    = "8182"
	postgresPort = "5432"
	s3Port       = "9000"
	dynamoPort   = "8000"
)

var (
	viaCQL   = &via{name: "cql"} // its sessions are those of the other benchmarks
	viaEmpty = &via{name: "empty", open: func(ctx context.Context, w *wideRun, _ string) client {
		return overHTTP(ctx, w.o.Prefix+".1", emptyPort, askEmpty)
	}}
	vias = []*via{
		viaCQL,
		{name: "http", overHTTP: true, open: opensHTTP(httpPort, askWithParameters)},
		{name: "http-text", overHTTP: true, open: opensHTTP(httpPort, askWithConstants)},
		{name: "shell", open: pooled(dialShell)},
		{name: "sql", open: pooled(dialPostgres)},
		{name: "s3", overHTTP: true, open: opensHTTP(s3Port, askS3), requests: s3Requests},
		{name: "dynamodb", overHTTP: true, open: opensHTTP(dynamoPort, askDynamoDB), requests: dynamoRequests},
	}
)

// WideInterfaces lists the values of WideOptions.Interfaces.
func WideInterfaces() (names []string) {
	for _, v := range vias {
		names = append(names, v.name)
	}
	return names
}

func (v *via) offers(c *wideCase) bool {
	return v.requests == nil || c.table.bare && slices.Contains(v.requests, c.do)
}

// openClients selects the system's interfaces, and returns what closes their clients.
func (w *wideRun) openClients(ctx context.Context) (closeClients func()) {
	w.vias, w.clients = []*via{viaCQL}, map[*via][]client{}
	for _, v := range vias[1:] {
		if w.binary != "" && (w.o.Interfaces == nil || slices.Contains(w.o.Interfaces, v.name)) {
			w.vias = append(w.vias, v)
		}
	}
	if w.o.PeerBinary == "" && slices.ContainsFunc(w.vias, func(v *via) bool { return v.overHTTP }) {
		w.vias = slices.Insert(w.vias, 1, viaEmpty)
	}
	for _, v := range w.vias[1:] {
		for _, host := range w.load.Hosts {
			ip, _, _ := net.SplitHostPort(host) // Options.withDefaults made them
			w.clients[v] = append(w.clients[v], v.open(ctx, w, ip))
		}
	}
	return func() {
		for _, clients := range w.clients {
			for _, c := range clients {
				c.close()
			}
		}
	}
}

// statement is a request to a table, with the types that CQL's PREPARE reported.
type statement struct {
	*request
	table            *caseTable
	text             string
	markers, columns []wire.Column
}

func newStatement(q *request, t *caseTable, text string, p *wire.Prepared) *statement {
	s := &statement{q, t, text, p.Markers, p.Columns}
	if len(s.columns) == 0 { // all that a write can answer
		s.columns = []wire.Column{{Name: "[applied]", Type: types.BooleanType}}
	}
	return s
}

func (s *statement) typeOf(value int) *types.Type { return s.markers[value%len(s.markers)].Type }

// render returns the text of a call, with what marker appends in place of each bind parameter.
func (s *statement) render(c *call, marker func(text []byte, value int) []byte) (text []byte) {
	rest := s.text
	if c.batch > 0 {
		rest = "BEGIN UNLOGGED BATCH " + strings.Repeat(s.text+"; ", c.batch) + "APPLY BATCH"
		if c.logged {
			rest = strings.Replace(rest, "UNLOGGED ", "", 1)
		}
	}
	for i := range c.values {
		var before string
		before, rest, _ = strings.Cut(rest, "?")
		text = marker(append(text, before...), i)
	}
	return append(text, rest...)
}

func (s *statement) withConstants(c *call) []byte {
	return s.render(c, func(text []byte, i int) []byte { return s.typeOf(i).AppendLiteral(text, c.values[i]) })
}

type jsonRow = map[string]json.RawMessage

func (s *statement) fromJSON(rows []jsonRow) (answer, error) {
	a := &heldRows{columns: len(s.columns)}
	for _, row := range rows {
		for _, column := range s.columns {
			value, err := column.Type.FromJSON(row[column.Name])
			if err != nil {
				return nil, fmt.Errorf("%w: the column %s: %w", ErrWrong, column.Name, err)
			}
			a.values = append(a.values, value)
		}
	}
	return a, nil
}

// web sends an HTTP request to a node. Headers are pairs of a name and a value. A status of 300 or more is an error.
type web func(method, path string, body []byte, headers ...string) (*http.Response, []byte, error)

type webAsker = func(send web, s *statement, c *call) (answer, error)

func opensHTTP(port string, ask webAsker) func(context.Context, *wideRun, string) client {
	return func(ctx context.Context, _ *wideRun, ip string) client { return overHTTP(ctx, ip, port, ask) }
}

func overHTTP(ctx context.Context, ip, port string, ask webAsker) client {
	transport := &http.Transport{MaxIdleConnsPerHost: MaxConns, DisableCompression: true, ResponseHeaderTimeout: requestTimeout}
	send := func(method, path string, body []byte, headers ...string) (*http.Response, []byte, error) {
		req, err := http.NewRequestWithContext(ctx, method, "http://"+ip+":"+port+path, bytes.NewReader(body))
		if err != nil {
			return nil, nil, err
		}
		for pair := range slices.Chunk(headers, 2) {
			req.Header.Set(pair[0], pair[1])
		}
		res, err := transport.RoundTrip(req)
		if err != nil {
			return nil, nil, err
		}
		defer func() { _ = res.Body.Close() }()
		if body, err = io.ReadAll(res.Body); err == nil && res.StatusCode >= http.StatusMultipleChoices {
			err = fmt.Errorf("%s: %.500s", res.Status, body)
		}
		return res, body, err
	}
	return client{func(s *statement, c *call) (answer, error) { return ask(send, s, c) }, transport.CloseIdleConnections}
}

// emptyRequest is what the empty handler is sent. Its text is only prepared.
var emptyRequest = &request{text: "SELECT p FROM {t}", draw: func(caseRow) (_, _ cells) { return nil, nil }}

func askEmpty(send web, _ *statement, _ *call) (answer, error) {
	_, _, err := send(http.MethodPost, "/", []byte("{}"), "Content-Type", "application/json")
	return &heldRows{}, err
}

func askWithConstants(send web, s *statement, c *call) (answer, error) {
	return post(send, s, c, "/v1/query", types.AppendJSONString([]byte(`{"cql":`), s.withConstants(c)))
}

func askWithParameters(send web, s *statement, c *call) (answer, error) {
	var statements cells
	for values := range slices.Chunk(c.values, len(s.markers)) {
		params := make(cells, len(values))
		for i, value := range values {
			params[i] = s.typeOf(i).AppendJSON(nil, value)
		}
		statements = append(statements, fmt.Appendf(nil, `{"cql":%q,"params":[%s]`, s.text, bytes.Join(params, []byte(","))))
	}
	if c.batch == 0 {
		return post(send, s, c, "/v1/query", statements[0])
	}
	kind := "unlogged"
	if c.logged {
		kind = "logged"
	}
	return post(send, s, c, "/v1/batch", fmt.Appendf(nil, `{"type":%q,"statements":[%s}]`, kind, bytes.Join(statements, []byte("},"))))
}

// post completes a JSON object with the consistency level and the paging, sends it, and reads the answer.
func post(send web, s *statement, c *call, path string, body []byte) (answer, error) {
	if c.pageSize > 0 {
		body = fmt.Appendf(body, `,"page_size":%d`, c.pageSize)
	}
	if len(c.pageState) > 0 {
		body = fmt.Appendf(body, `,"page_state":%q`, c.pageState)
	}
	_, body, err := send(http.MethodPost, path, append(body, `,"consistency":"QUORUM"}`...), "Content-Type", "application/json")
	if err != nil {
		return nil, err
	}
	var page struct {
		Rows  []jsonRow `json:"rows"`
		State string    `json:"page_state"`
	}
	if err := json.Unmarshal(body, &page); err != nil {
		return nil, err
	}
	c.pageState = []byte(page.State)
	return s.fromJSON(page.Rows)
}

// pooled makes a client of connections that serve one request at a time. It dials another whenever all are busy.
func pooled(dial func(ctx context.Context, w *wideRun, ip string) (client, error)) func(context.Context, *wideRun, string) client {
	return func(ctx context.Context, w *wideRun, ip string) client {
		idle := make(chan client, MaxInFlight)
		ask := func(s *statement, c *call) (a answer, err error) {
			var conn client
			select {
			case conn = <-idle:
			default:
				if conn, err = dial(ctx, w, ip); err != nil {
					return nil, err
				}
			}
			if a, err = conn.ask(s, c); err != nil {
				conn.close()
				return nil, err
			}
			idle <- conn
			return a, nil
		}
		return client{ask, func() {
			for len(idle) > 0 {
				(<-idle).close()
			}
		}}
	}
}

// includes is the number of lines of the shell's script, and of the file that each line includes.
const includes = 2000

// dialShell starts a shell. A shell reads all of a script before it runs any of it, so this one's script includes a named pipe
// again and again. The pipe gets one statement each time, and an echoed line that marks the end of the answer.
func dialShell(ctx context.Context, w *wideRun, ip string) (client, error) {
	dir, err := os.MkdirTemp("", "nodedb-bench-shell-")
	if err != nil {
		return client{}, err
	}
	pipe, loop := filepath.Join(dir, "pipe"), filepath.Join(dir, "loop")
	cmd := exec.CommandContext(ctx, w.binary, "shell", "--format", "ndjson", "--connect-timeout", requestTimeout.String(),
		"-e", "CONSISTENCY QUORUM", "-f", "-", ip)
	var messages bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(strings.Repeat(`\i `+loop+"\n", includes)), &messages
	output, err := cmd.StdoutPipe()
	err = errors.Join(err, exec.Command("mkfifo", pipe).Run(), os.WriteFile(loop, bytes.Repeat([]byte("\\ir pipe\n"), includes), 0o600))
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return client{}, errors.Join(err, os.RemoveAll(dir))
	}
	var writing sync.WaitGroup
	end := sync.OnceFunc(func() {
		_ = errors.Join(cmd.Process.Kill(), cmd.Wait())            // messages has the reason of a failure
		if f, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil { // releases a writer that still waits for the shell
			var draining sync.WaitGroup
			draining.Go(func() { _, _ = io.Copy(io.Discard, f) })
			writing.Wait()
			_ = f.Close()
			draining.Wait()
		}
		_ = os.RemoveAll(dir)
	})
	lines := bufio.NewReader(output)
	return client{func(s *statement, c *call) (answer, error) {
		defer time.AfterFunc(requestTimeout, func() { _ = cmd.Process.Kill() }).Stop()
		script := append(s.withConstants(c), ";\n\\echo end\n"...)
		writing.Go(func() { _ = os.WriteFile(pipe, script, 0) }) // if this fails, no answer comes
		var rows []jsonRow
		for {
			line, err := lines.ReadBytes('\n')
			if string(line) == "end\n" {
				return s.fromJSON(rows)
			}
			var row jsonRow
			if err = cmp.Or(err, json.Unmarshal(line, &row)); err != nil {
				end()
				return nil, fmt.Errorf("%w: %.500s", err, messages.Bytes())
			}
			rows = append(rows, row)
		}
	}, end}, nil
}

// dialPostgres opens a connection that prepares each statement once, and sends and receives values as text.
func dialPostgres(ctx context.Context, w *wideRun, ip string) (client, error) {
	conn, err := pgconn.Connect(ctx, fmt.Sprintf("host=%s port=%s dbname=%s user=bench sslmode=disable consistency=QUORUM",
		ip, postgresPort, w.load.Keyspace))
	if err != nil {
		return client{}, err
	}
	names := map[string]string{} // of the prepared statements
	return client{func(s *statement, c *call) (answer, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		text := string(s.render(c, func(text []byte, i int) []byte { return strconv.AppendInt(append(text, '$'), int64(i+1), 10) }))
		if names[text] == "" {
			names[text] = fmt.Sprint("s", len(names))
			if _, err := conn.Prepare(ctx, names[text], text, nil); err != nil {
				return nil, err
			}
		}
		params := make(cells, len(c.values))
		for i, value := range c.values {
			if t := s.typeOf(i); len(t.Elems) > 0 {
				params[i] = t.AppendJSON(nil, value)
			} else {
				params[i] = t.AppendText(nil, value)
			}
		}
		return s.fromPostgres(conn.ExecPrepared(ctx, names[text], params, nil, nil).Read())
	}, func() { _ = conn.Close(ctx) }}, nil
}

func (s *statement) fromPostgres(res *pgconn.Result) (answer, error) {
	a := &heldRows{columns: len(s.columns)}
	if (s.request == putIfAbsent || s.request == setIfEqual) && res.CommandTag.RowsAffected() == 1 { // this port has no [applied]
		a.values = applied
	}
	for i, text := range slices.Concat(res.Rows...) {
		var value []byte
		var err error
		if t := s.columns[i%a.columns].Type; len(t.Elems) > 0 {
			value, err = t.FromJSON(text)
		} else {
			value, err = t.ParseText(string(text))
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrWrong, err)
		}
		a.values = append(a.values, value)
	}
	return a, res.Err
}
