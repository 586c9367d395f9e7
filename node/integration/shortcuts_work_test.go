//go:build unix

package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/types"
)

// step is something that a user sends. Its text may have $RUN, a number that no other run has, and $NOW.
type step struct {
	Cluster string // "one", "three" or "source"; default: that of the row, or "one"

	CQL      string // in the keyspace k, at QUORUM
	SQL      string // on the PostgreSQL port
	Database string // of SQL; default: app
	Post     string // a path of each node's HTTP API
	Command  string // the arguments of nodedb, with $HOST, $SOURCE and $DIR
	DynamoDB string `yaml:"dynamodb"` // an operation, and its body with $KEY

	Times  int    // the statement is prepared, and sent so often; 0: it is sent once, as text
	Batch  int    // each request is an unlogged batch of so many statements
	Serial bool   // a request waits for the answer to the one before
	Values []int  // a bind parameter is the statement's number, modulo this; 0 or missing: no modulus
	File   string // the input or output of COPY

	Unprepared bool // CQL is sent as a text each time, with $KEY
}

// inFlight is the number of requests that are sent together, so that system calls don't hide the node's work.
const inFlight = 64

// workbench runs steps on clusters that it starts when they are first used.
type workbench struct {
	owner    *testing.B // stops the clusters
	b        *testing.B // the current row
	dir      string
	clusters map[string]*benchCluster
	runs     int
}

// benchCluster is nodes with their disks in memory, and connections to the first.
type benchCluster struct {
	hosts      []string
	transports []*rpc.TCP
	delay      atomic.Int64 // of each call between nodes, in nanoseconds
	started    time.Time
	cql        *wire.Client
	sql        map[string]*pgconn.PgConn // by database
	fixtures   []string                  // the names of those that it has
	sent       map[string]int            // how often each statement was sent
	prepared   map[string]string         // the names of SQL statements, by their text
}

// distantTransport delays calls.
type distantTransport struct {
	*rpc.TCP
	delay *atomic.Int64
}

func (t distantTransport) Send(c *rpc.Call) {
	if delay := t.delay.Load(); delay > 0 {
		late := *c
		late.Body = slices.Clone(c.Body)
		time.AfterFunc(time.Duration(delay), func() { t.TCP.Send(&late) })
	} else {
		t.TCP.Send(c)
	}
}

func (w *workbench) cluster(name string) *benchCluster {
	name = cmp.Or(name, "one")
	if c := w.clusters[name]; c != nil {
		return c
	}
	loopback.Require(w.b)
	size := map[string]int{"one": 1, "source": 1, "three": 3}[name]
	c := &benchCluster{started: time.Now(), sent: map[string]int{}, prepared: map[string]string{}}
	w.clusters[name] = c
	var nodes []*node.Node
	for i := range size {
		c.hosts = append(c.hosts, fmt.Sprintf("127.47.%d.%d", 1+os.Getpid()%250, 10*len(w.clusters)+i))
		nodes = append(nodes, w.startNode(c, name))
	}
	for _, n := range nodes {
		for tick := time.Tick(5 * time.Millisecond); !seesAll(n, size); {
			<-tick
		}
	}
	var err error
	c.cql, err = wire.Dial(w.owner.Context(), nodes[0].Endpoints().CQL, wire.ClientOptions{})
	succeed(w.b, err)
	w.owner.Cleanup(func() { _ = c.cql.Close() }) // nothing is in flight
	keyspace := fmt.Sprintf("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", size)
	w.runAll(c, []step{{CQL: keyspace}, {CQL: "CREATE DATABASE app"}, {CQL: "USE k"}})
	c.sql = map[string]*pgconn.PgConn{}
	for _, database := range []string{"app", "k"} {
		conn, err := pgconn.Connect(w.owner.Context(), "postgres://any@"+c.hosts[0]+":5432/"+database+"?sslmode=disable")
		succeed(w.b, err)
		w.owner.Cleanup(func() { _ = conn.Conn().Close() })
		c.sql[database] = conn
	}
	return c
}

// startNode starts the node of the cluster's last host.
func (w *workbench) startNode(c *benchCluster, cluster string) *node.Node {
	settings := map[string]string{
		"listen": c.hosts[len(c.hosts)-1], "cluster_name": cluster, "data": w.owner.TempDir(),
		"postgres_port": "5432", "dynamodb_port": "8000", "sql_shuffle_rows": "50000",
	}
	if len(c.hosts) > 1 {
		settings["join"] = c.hosts[0]
	}
	cfg, err := config.Load("", nil, settings)
	succeed(w.b, err)
	host := testhost.New(w.owner)
	host.Transport = func(address string, o rpc.Options) (node.Transport, error) {
		tcp, err := rpc.Listen(address, o)
		c.transports = append(c.transports, tcp)
		return distantTransport{tcp, &c.delay}, err
	}
	n, err := node.Start(w.owner.Context(), node.Options{
		Host: host, Config: cfg, FS: disk.Memory(), Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
		Fatal: func(err error) { w.owner.Errorf("a node has stopped: %v", err) },
	})
	succeed(w.b, err)
	w.owner.Cleanup(func() { _ = n.Close(context.Background()) }) // the last node has nobody to say goodbye to
	return n
}

func seesAll(n *node.Node, size int) bool {
	st := n.MetadataState()
	for i := range st.Members {
		if st.Members[i].State != vnodes.StateNormal {
			return false
		}
	}
	isDown := func(m api.RingNode) bool { return m.State != "up" }
	return len(st.Members) == size && !st.Moving() && !slices.ContainsFunc(n.Status().Nodes, isDown)
}

func (w *workbench) runAll(c *benchCluster, steps []step) {
	for _, s := range steps {
		w.run(c, s, "")
	}
}

// run sends a step, with a comment after its statement.
func (w *workbench) run(c *benchCluster, s step, comment string) {
	if s.Cluster != "" {
		c = w.cluster(s.Cluster)
	}
	w.runs++
	names := []string{"$RUN", strconv.Itoa(w.runs), "$NOW", time.Now().UTC().Format(time.RFC3339Nano), "$DIR", w.dir, "$HOST", c.hosts[0]}
	if source := w.clusters["source"]; source != nil {
		names = append(names, "$SOURCE", source.hosts[0])
	}
	expand := strings.NewReplacer(names...).Replace
	switch {
	case s.CQL != "":
		w.sendCQL(c, s, expand(s.CQL)+comment)
	case s.SQL != "":
		w.sendSQL(c, s, expand(s.SQL)+comment)
	case s.DynamoDB != "":
		w.sendDynamoDB(c, s)
	case s.Post != "":
		for _, host := range c.hosts {
			answer, err := http.Post("http://"+host+":8181"+s.Post, "", nil)
			w.readAnswer(answer, err)
		}
	default:
		if status := cli.Run(strings.Fields("nodedb "+expand(s.Command)), cli.Commands(nil)...); status != 0 {
			w.b.Fatalf("nodedb %s: exit status %d", s.Command, status)
		}
	}
}

// next returns the numbers of a statement's bind parameters.
func (c *benchCluster) next(s step, parameters int) []int {
	key := s.CQL + s.SQL + s.DynamoDB
	numbers := slices.Repeat([]int{c.sent[key]}, parameters)
	c.sent[key]++
	for i, modulus := range s.Values {
		if modulus > 0 {
			numbers[i] %= modulus
		}
	}
	return numbers
}

// valueOf makes a value of a type from a number. Vectors are in 100 clusters.
func valueOf(t *types.Type, n int) []byte {
	switch t.Kind {
	case types.Int:
		return binary.BigEndian.AppendUint32(nil, uint32(n))
	case types.Double:
		return binary.BigEndian.AppendUint64(nil, math.Float64bits(float64(n)/4))
	case types.Varchar:
		return strconv.AppendInt([]byte("text "), int64(n), 10)
	case types.Vector:
		var v []byte
		center, noise := rand.New(rand.NewPCG(uint64(n%100), 1)), rand.New(rand.NewPCG(uint64(n), 2))
		for range 128 {
			v = binary.BigEndian.AppendUint32(v, math.Float32bits(float32(center.NormFloat64()+noise.NormFloat64()/2)))
		}
		return v
	}
	return binary.BigEndian.AppendUint64(nil, uint64(n))
}

func (w *workbench) sendCQL(c *benchCluster, s step, text string) {
	const quorum, pageRows = 4, 5000
	ctx, params := w.b.Context(), wire.Params{Consistency: quorum, PageSize: pageRows}
	if s.Times == 0 || s.Unprepared {
		for range max(s.Times, 1) {
			text := strings.ReplaceAll(text, "$KEY", strconv.Itoa(c.next(s, 1)[0]))
			w.readPages(c.cql.Pages(&wire.Query{CQL: text, Params: params}))
		}
		return
	}
	prepared, err := c.cql.Prepare(ctx, text)
	succeed(w.b, err)
	bind := func() (values [][]byte) {
		for i, n := range c.next(s, len(prepared.Markers)) {
			values = append(values, valueOf(prepared.Markers[i].Type, n))
		}
		return values
	}
	params.SkipMetadata = true
	var answers sync.WaitGroup
	defer answers.Wait()
	done := func(r wire.Response, err error) {
		if err == nil {
			_, err = r.Result(prepared.Columns)
		}
		if err != nil {
			w.b.Errorf("%s: %v", text, err)
		}
		answers.Done()
	}
	for i := 0; i < s.Times && !w.b.Failed(); i++ {
		if s.Batch > 0 {
			batch := &wire.Batch{Kind: wire.BatchUnlogged, Params: params}
			for range s.Batch {
				batch.Statements = append(batch.Statements, wire.BatchStatement{ID: prepared.ID, Values: bind()})
			}
			_, err := c.cql.Batch(ctx, batch)
			succeed(w.b, err)
			continue
		}
		params.Values = bind()
		if s.Serial {
			w.readPages(c.cql.PagesOf(prepared, &params))
			continue
		}
		answers.Add(1)
		if err := c.cql.SendWait(ctx, &wire.Execute{ID: prepared.ID, ResultID: prepared.ResultID, Params: params}, done); err != nil {
			done(wire.Response{}, err)
		}
		if (i+1)%inFlight == 0 {
			answers.Wait()
		}
	}
}

func (w *workbench) readPages(pages *wire.Pages) {
	for pages.NextPage(w.b.Context()) {
	}
	succeed(w.b, pages.Err())
}

func (w *workbench) sendSQL(c *benchCluster, s step, text string) {
	ctx, path := context.Background(), filepath.Join(w.dir, s.File) // pgconn would watch another context in a goroutine
	conn := c.sql[cmp.Or(s.Database, "app")]
	switch {
	case strings.Contains(text, "FROM STDIN"):
		data, err := os.ReadFile(path)
		succeed(w.b, err)
		_, err = conn.CopyFrom(ctx, bytes.NewReader(data), text)
		succeed(w.b, err)
	case strings.Contains(text, "TO STDOUT"):
		var data bytes.Buffer
		_, err := conn.CopyTo(ctx, &data, text)
		succeed(w.b, err)
		succeed(w.b, os.WriteFile(path, data.Bytes(), 0o600))
	case s.Times == 0:
		succeed(w.b, conn.Exec(ctx, text).Close())
	default:
		if c.prepared[text] == "" {
			c.prepared[text] = strconv.Itoa(len(c.prepared))
			_, err := conn.Prepare(ctx, c.prepared[text], text, nil)
			succeed(w.b, err)
		}
		for left := s.Times; left > 0; left -= inFlight {
			pipeline := conn.StartPipeline(ctx)
			for range min(left, inFlight) {
				var values [][]byte
				for _, n := range c.next(s, len(s.Values)) {
					values = append(values, strconv.AppendInt(nil, int64(n), 10))
				}
				pipeline.SendQueryPrepared(c.prepared[text], values, nil, nil)
				pipeline.SendPipelineSync()
			}
			succeed(w.b, pipeline.Flush())
			succeed(w.b, pipeline.Close())
		}
	}
}

func (w *workbench) sendDynamoDB(c *benchCluster, s step) {
	const head = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-amz-json-1.0\r\n" +
		"X-Amz-Target: DynamoDB_20120810.%s\r\nContent-Length: %d\r\n\r\n%s"
	conn, err := net.Dial("tcp", c.hosts[0]+":8000")
	succeed(w.b, err)
	defer func() { _ = conn.Close() }() // all answers are read
	operation, form, _ := strings.Cut(s.DynamoDB, " ")
	answers := bufio.NewReader(conn)
	for range max(s.Times, 1) {
		body := strings.ReplaceAll(form, "$KEY", strconv.Itoa(c.next(s, 1)[0]))
		_, err := fmt.Fprintf(conn, head, operation, len(body), body)
		succeed(w.b, err)
		w.readAnswer(http.ReadResponse(answers, nil))
	}
}

func (w *workbench) readAnswer(answer *http.Response, err error) {
	succeed(w.b, err)
	body, err := io.ReadAll(answer.Body)
	succeed(w.b, cmp.Or(err, answer.Body.Close()))
	if answer.StatusCode/100 != 2 {
		w.b.Fatalf("%s: %s", answer.Status, body)
	}
}
