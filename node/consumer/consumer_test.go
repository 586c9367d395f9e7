package consumer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// scene is a table with cdc, a webhook, and a consumer between them.
type scene struct {
	*testing.T
	db *nodetest.Cluster
	o  Options

	mu       sync.Mutex
	respond  func(events int) int // the webhook's status; nil: 200
	received []string             // the op and the key of each acknowledged event
	said     string
}

func nodeAt(url string) remote.Node {
	return remote.New(strings.TrimPrefix(url, "http://"), 0, credentials.Me{}, http.DefaultClient)
}

func newScene(t *testing.T) *scene {
	t.Parallel()
	s := &scene{T: t, db: nodetest.Start(t)}
	s.db.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE k.t (p int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 2};`)
	hook := httptest.NewServer(http.HandlerFunc(s.receive))
	t.Cleanup(hook.Close)
	sink, err := OpenSink(SinkOptions{URL: hook.URL + "/hidden?key=hidden", Secret: "hidden"})
	if err != nil {
		t.Fatal(err)
	}
	nodes := NewNodes(nodeAt(s.db.URL()))
	s.o = Options{Nodes: nodes, Keyspace: "k", Table: "t", From: "earliest", Until: "now", Sink: sink,
		Store: &TableStore{nodes, "k", "t", sink.Name()}}
	s.o.Say = func(format string, args ...any) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.said += fmt.Sprintf(format+"\n", args...)
	}
	return s
}

func (s *scene) receive(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var events []struct {
		Op  string
		Key struct{ P int }
	}
	if err := json.NewDecoder(r.Body).Decode(&events); err != nil || r.Header.Get("Authorization") != "Bearer hidden" {
		s.Errorf("the webhook got %s %v: %v", r.Method, r.Header, err)
	}
	if s.respond != nil {
		if status := s.respond(len(events)); status != http.StatusOK {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			return
		}
	}
	for _, e := range events {
		s.received = append(s.received, fmt.Sprint(e.Op, e.Key.P))
	}
}

// run returns the events that one run delivers, and its error.
func (s *scene) run(ctx context.Context, respond func(events int) int) (string, error) {
	s.mu.Lock()
	s.respond, s.received = respond, nil
	s.mu.Unlock()
	_, err := Run(ctx, s.o)
	s.mu.Lock()
	defer s.mu.Unlock()
	if text := fmt.Sprint(s.said, err); strings.Contains(text, "hidden") {
		s.Errorf("a secret is in the messages: %s", text)
	}
	return strings.Join(s.received, " "), err
}

func (s *scene) want(events string, respond func(events int) int) {
	s.Helper()
	if got, err := s.run(s.Context(), respond); got != events || err != nil {
		s.Fatalf("got %q and the error %v, want %q; it said:\n%s", got, err, events, s.said)
	}
}

func TestOnlyAcknowledgedChangesAreNotRepeated(t *testing.T) {
	s := newScene(t)
	s.db.Exec("INSERT INTO k.t (p) VALUES (1); UPDATE k.t SET v = 'a' WHERE p = 2; DELETE FROM k.t WHERE p = 3;")
	attempts := 0
	s.want("c1 u2 d3", func(events int) int {
		switch attempts++; {
		case attempts <= 2:
			return http.StatusServiceUnavailable
		case events > 1:
			return http.StatusRequestEntityTooLarge
		}
		return http.StatusOK
	})
	if !strings.Contains(s.said, "503 Service Unavailable; trying again in") || !strings.Contains(s.said, "delivery continues") {
		t.Errorf("it said:\n%s", s.said)
	}
	s.db.Exec("INSERT INTO k.t (p) VALUES (4);")
	for _, status := range []int{http.StatusFound, http.StatusUnauthorized, http.StatusRequestEntityTooLarge} {
		if _, err := s.run(t.Context(), func(int) int { return status }); !strings.Contains(fmt.Sprint(err), fmt.Sprint("with ", status)) {
			t.Errorf("status %d gives the error %v", status, err)
		}
	}
	s.want("c4", nil)
	s.o.Restart = true
	s.want("c1 u2 d3 c4", nil)
}

// savedHook calls a function after a position was saved.
type savedHook struct {
	Store
	after func()
}

func (h savedHook) Save(ctx context.Context, position string) error {
	defer h.after()
	return h.Store.Save(ctx, position)
}

func TestNowStaysTheSameAndAGapIsAnError(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newScene(t)
	file := FileStore{Path: filepath.Join(t.TempDir(), "position")}
	s.db.Exec("INSERT INTO k.t (p) VALUES (1);")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s.o.From, s.o.Until, s.o.Store = "now", "", savedHook{file, stop}
	if got, err := s.run(ctx, nil); got != "" || err != nil {
		t.Fatalf("got %q and the error %v", got, err)
	}
	s.db.Exec("INSERT INTO k.t (p) VALUES (2);")
	s.o.Until, s.o.Store = "now", file
	s.want("c2", nil)

	s.db.Exec("ALTER TABLE k.t WITH cdc = false; INSERT INTO k.t (p) VALUES (3); ALTER TABLE k.t WITH cdc = true;")
	if got, err := s.run(t.Context(), nil); got != "" || !errors.As(err, new(*GapError)) {
		t.Errorf("after a gap: got %q and the error %v", got, err)
	}
	if err := os.WriteFile(file.Path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.run(t.Context(), nil); !strings.Contains(fmt.Sprint(err), "contains no position") {
		t.Errorf("an empty file gives the error %v", err)
	}
}

// dyingNode passes requests on to the cluster. It cuts each stream in the middle of a line, after some bytes.
func (s *scene) dyingNode(after int, cuts *atomic.Int32) remote.Node {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/changes/") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		body, err := nodeAt(s.db.URL()).Open(r.Context(), http.MethodGet, r.URL.RequestURI(), nil)
		if err != nil {
			s.Error(err)
			return
		}
		defer func() { _ = body.Close() }()
		if n, _ := io.CopyN(w, bufio.NewReader(body), int64(after)); n == int64(after) && cuts.Add(1) > 30 {
			s.Error("the stream makes no progress")
			_, _ = io.Copy(w, body)
		}
	}))
	s.Cleanup(server.Close)
	return nodeAt(server.URL)
}

func TestStreamContinuesOnAnotherNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newScene(t)
	var want []string
	for p := range 60 {
		s.db.Exec(fmt.Sprintf("INSERT INTO k.t (p, v) VALUES (%d, '%s');", p, strings.Repeat("x", 100_000)))
		want = append(want, fmt.Sprint("c", p))
	}
	var cuts atomic.Int32
	s.o.Store, s.o.Nodes = nil, NewNodes(s.dyingNode(2_500_000, &cuts), s.dyingNode(2_600_000, &cuts))
	s.want(strings.Join(want, " "), nil)
	if cuts.Load() != 2 || !strings.Contains(s.said, "continuing on") {
		t.Errorf("%d cuts; it said:\n%s", cuts.Load(), s.said)
	}

	s.o.From = "snapshot"
	got, err := s.run(t.Context(), nil)
	rows := slices.Compact(slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(got, "r", "c"))))
	if err != nil || !slices.Equal(rows, slices.Sorted(slices.Values(want))) {
		t.Errorf("the snapshot has %s, and the error %v", got, err)
	}
}

func TestWrongSinksAreRefusedWithoutShowingSecrets(t *testing.T) {
	for want, o := range map[string]SinkOptions{
		"must not contain a login": {URL: "kafka://me:hidden@127.0.0.1"},
		"begins with kafka://":     {URL: "hidden"},
		"URL is invalid":           {URL: "https://127.0.0.1:x/hidden"},
		"with a topic of letters":  {URL: "kafka://127.0.0.1/t?password=hidden"},
		"expected kafka://HOST":    {URL: "kafka:///t"},
		"requires a password":      {URL: "kafka://127.0.0.1/t", Username: "me"},
		"requires --sink-username": {URL: "kafka://127.0.0.1/t", Secret: "hidden"},
		"unknown SASL mechanism":   {URL: "kafka://127.0.0.1/t", Username: "me", Secret: "hidden", SASL: "gssapi"},
		"only to Kafka":            {URL: "https://127.0.0.1/hidden", SASL: "plain"},
		"line break":               {URL: "https://127.0.0.1/", Secret: "hidden\nhidden"},
	} {
		if _, err := OpenSink(o); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v gives %v, want %q", o, err, want)
		}
	}
}

func TestKafkaRecordsOfAPartitionStayTogether(t *testing.T) {
	s := &source{Options: &Options{}}
	const partition = `{"a":"x\\\",\\","b":[1,{"c":2,"d":3}]`
	lines := []string{`{"schema":{"columns":[{"kind":"partition_key"},{"kind":"partition_key"},{"kind":"clustering"}]}}`,
		`{"op":"t","key":null,"position":"1"}`, `{"op":"d","key":` + partition + `},"position":"2"}`}
	for c := range 20 {
		lines = append(lines, fmt.Sprintf(`{"op":"c","key":%s,"c":%d},"position":"3"}`, partition, c))
	}
	for _, text := range lines {
		if _, err := s.take(remote.Node{}, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	k := &kafka{maxRecord: 1000}
	records, err := k.records(s.pending.events, 7, map[int][]byte{})
	if err != nil || len(records) != 7+21 {
		t.Fatalf("got %d records and the error %v", len(records), err)
	}
	for i, r := range records {
		if i < 7 && (r.Key != nil || r.Partition != int32(i)) || i >= 7 && r.Partition != records[7].Partition {
			t.Errorf("record %d has the key %s and the partition %d", i, r.Key, r.Partition)
		}
	}
	if _, err := k.records([]Event{{Key: []byte("{}"), JSON: make([]byte, 900)}}, 7, map[int][]byte{}); !isPermanent(err) {
		t.Errorf("a large record gives the error %v", err)
	}
}

func TestEachKafkaPartitionLearnsOfColumnsAndGetsTombstones(t *testing.T) {
	s := &source{Options: &Options{}}
	for _, text := range []string{
		`{"schema":{"columns":[1],"whole_rows":true}}`, `{"op":"c","key":{"p":1}}`, `{"op":"d","key":{"p":1}}`,
		`{"schema":{"columns":[2]}}`, `{"op":"d","key":{"p":1}}`, `{"op":"t"}`,
	} {
		text = strings.NewReplacer("[1]", `[{"id":1}]`, "[2]", `[{"id":2}]`).Replace(text)
		if _, err := s.take(remote.Node{}, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	records, err := (&kafka{maxRecord: 1000}).records(s.pending.events, 2, map[int][]byte{})
	var got []string
	for _, r := range records {
		var e struct {
			Op     string
			Schema struct{ Columns []struct{ ID int } } `json:"table_schema"`
		}
		if r.Value != nil && err == nil {
			err = json.Unmarshal(r.Value, &e)
		}
		got = append(got, fmt.Sprint(e.Op, e.Schema.Columns, r.Partition == records[0].Partition))
	}
	slices.Sort(got[4:])
	if want := "c[{1}] true,d[] true,[] true,d[{2}] true,t[] true,t[{2}] false"; err != nil || strings.Join(got, ",") != want {
		t.Errorf("got %q and the error %v", got, err)
	}
}

// Otherwise a crash would repeat the rows, and the sink would drop the later changes as repeats.
func TestTheEndOfWholeRowsIsSavedBeforeLaterChangesAreSent(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newScene(t)
	s.db.Exec(`INSERT INTO k.t (p, v) VALUES (1, 'a'); ALTER TABLE k.t WITH cdc = {'enabled': true, 'whole_rows': true};`)
	s.o.From, s.o.Until = "snapshot", ""
	requests := 0
	got, _ := s.run(s.Context(), func(int) int {
		if requests++; requests == 1 {
			s.db.Exec("DELETE FROM k.t WHERE p = 1")
			return http.StatusOK
		}
		if saved, err := s.o.Store.Load(s.Context()); err != nil || strings.HasPrefix(saved, "0-") {
			t.Errorf("the deletion is sent while the saved position is %q (%v)", saved, err)
		}
		return http.StatusForbidden
	})
	if got != "r1" {
		t.Errorf("the webhook got %q", got)
	}
}

func TestAConsumerFollowsARenamedTable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newScene(t)
	s.db.Exec("INSERT INTO k.t (p) VALUES (1);")
	s.want("c1", nil)
	s.db.Exec("INSERT INTO k.t (p) VALUES (2); CREATE TABLE k.other (p int PRIMARY KEY) WITH cdc = true; INSERT INTO k.other (p) VALUES (3);")
	store := s.o.Store.(*TableStore)
	rename := httpapi.QueryRequest{CQL: "ALTER TABLE k.t RENAME TO u", Language: "sql"}
	body, _ := json.Marshal(rename)
	if err := nodeAt(s.db.URL()).Call(t.Context(), http.MethodPost, "/v1/query", body, new(struct{})); err != nil {
		t.Fatal(err)
	}
	s.o.Table, store.Table = "other", "other"
	s.want("c3", nil)
	s.o.Table, store.Table, s.o.From = "u", "u", "now"
	s.want("c2", nil)

	s.o.Table = "t"
	running := newSource(&s.o, "now")
	if _, err := running.take(remote.Node{}, []byte(`{"schema":{"table":"u"}}`)); err != nil || !strings.Contains(running.path(), "/k.u?") {
		t.Errorf("after a rename, a running consumer connects to %s; error %v", running.path(), err)
	}
}

func TestKafkaRecordsCarryConnectSchemas(t *testing.T) {
	warnings := 0
	s := newSource(&Options{Say: func(string, ...any) { warnings++ }}, "")
	const event = `{"op":"d","key":{"p":1},"nulled":["v"]}`
	for _, text := range []string{`{"schema":{"whole_rows":true,"connect":{"key":"K","value":"V"}}}`, event, event} {
		if _, err := s.take(remote.Node{}, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	records, err := (&kafka{maxRecord: 1000}).records(s.pending.events[:1], 1, map[int][]byte{})
	got := ""
	for _, r := range records {
		got += fmt.Sprintf("%s %s;", r.Key, r.Value)
	}
	const key = `{"schema":"K","payload":{"p":1}}`
	if want := key + ` {"schema":"V","payload":` + event + "};" + key + " ;"; got != want || warnings != 1 {
		t.Errorf("got %s, %d warnings and the error %v", got, warnings, err)
	}
}

func TestAConsumerWarnsOnceOfTTLs(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newScene(t)
	s.db.Exec("INSERT INTO k.t (p) VALUES (1)")
	s.want("c1", nil)
	s.db.Exec("INSERT INTO k.t (p) VALUES (2) USING TTL 600; INSERT INTO k.t (p) VALUES (3) USING TTL 600")
	if s.want("c2 c3", nil); strings.Count(s.said, "expiry has no event") != 1 {
		t.Errorf("it said:\n%s", s.said)
	}
}

func TestAConsumerWarnsOfColumnsThatFlinkMisreads(t *testing.T) {
	const schema = `{"schema": {"whole_rows": true, "columns": [{"name": "b", "type": "list<blob>"},
		{"name": "d", "type": "decimal"}, {"name": "u", "type": "frozen<blobs>"}]}}`
	for _, c := range []struct {
		sink           Sink
		encoding, want string
	}{{&kafka{}, "", "b"}, {&kafka{}, "flink", "d"}, {&kafka{}, "debezium", ""}, {&Printer{}, "", ""}} {
		var named string
		say := func(_ string, args ...any) { named += fmt.Sprint(args...) }
		s := newSource(&Options{Sink: c.sink, Encoding: c.encoding, Say: say}, "now")
		for range 2 {
			if _, err := s.take(remote.Node{}, []byte(schema)); err != nil {
				t.Fatal(err)
			}
		}
		if named != c.want {
			t.Errorf("%T with the encoding %q warns of %q, want %q", c.sink, c.encoding, named, c.want)
		}
	}
}
