package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

const (
	appSchema = "app"
	// appDatabase is a database of CREATE DATABASE. It is replicated like appSchema, and dropped with it.
	appDatabase = "press"
	// plainWrites ends a CREATE TABLE of a table that is not transactional.
	plainWrites = " WITH transactional_mode = 'off'"

	// longestPause is below retryBound, because a step may have to wait for a client's open statement.
	longestPause = 9 * time.Second
	// headStart is how long a step lets its new clients work before the next step begins.
	headStart = 100 * time.Millisecond
)

// productApp is an application whose clients work in a SQL schema of their own, concurrently with the script's steps.
//
// The model has no place for concurrent requests. Instead each client fills a record of what it was told, and shares no
// other state. Once all clients have ended, checkApp compares the records with each other and with the tables.
type productApp struct {
	replication model.Replication
	tables      []string
	hasDatabase bool
	lostDisk    bool // one was destroyed. No step repairs these tables, so a second one may lose data

	clients  []*appClient // since the last check
	working  sync.WaitGroup
	active   atomic.Int32
	nextStep atomic.Pointer[chan struct{}] // closed when a step ends
	noSteps  chan struct{}                 // closed when the script waits for the clients

	transfers  []*transfer
	audits     []*audit
	locks      []*rowLock
	folders    []*folder
	carts      []*cart
	claims     []*claim
	loads      []*load
	alters     []*alteration
	migrations []*migration
	backfills  []*backfill
	bulks      []*bulk
	authors    []*author
}

// needApp returns the application, and creates its schema unless it exists. It is nil while the schema has no quorum.
func (r *productRun) needApp() *productApp {
	if r.app == nil {
		r.withdrawWish()
		r.ddl(model.Accept, "CREATE SCHEMA %s", appSchema)
		r.app = &productApp{replication: r.replications(r.usable()[0])[appSchema], noSteps: make(chan struct{})}
		r.app.nextStep.Store(new(make(chan struct{})))
	}
	if r.moves.wish != 0 {
		r.withdrawWish()
	}
	if !r.appHasQuorum() {
		return nil
	}
	return r.app
}

func (r *productRun) appHasQuorum() bool {
	return r.ring.Replicas(r.app.replication) >= r.app.replication.Quorum()
}

// onApp runs a step that starts clients.
func (r *productRun) onApp(start func(*productApp)) stepOutcome {
	a := r.needApp()
	if a == nil {
		return stepSkipped
	}
	start(a)
	r.sleep(headStart)
	return stepRan
}

// needTable creates a table of the application unless it exists, and inserts rows such as "(id) VALUES (1)".
func (r *productRun) needTable(name, definition string, rows ...string) (created bool) {
	if slices.Contains(r.app.tables, name) {
		return false
	}
	r.app.tables = append(r.app.tables, name)
	r.ddl(model.Accept, chooseSQL+"CREATE TABLE IF NOT EXISTS %s.%s %s", appSchema, name, definition)
	for _, row := range rows {
		text := fmt.Sprintf("INSERT INTO %s.%s %s USING UPSERT", appSchema, name, row) // it may be sent again
		r.insist(r.usable()[0], nil, history.Statement{CQL: text, Level: consistency.Quorum})
	}
	return true
}

// appClient is one client of the application. It keeps its node, also while that is faulty.
type appClient struct {
	app     *productApp
	node    *productNode
	random  *rand.Rand
	pauses  string // see argClients
	noSteps <-chan struct{}

	database     string // "": appSchema
	defaultLevel bool   // it leaves the consistency level at LOCAL_QUORUM
	conn         *pgConn
	accepted     []string // statements
	mistake      error    // a statement has a syntax error, so the client tests nothing
}

// startClient starts a client on the step's node, or so many members further.
func (r *productRun) startClient(s productStep, further int, work func(*appClient)) {
	a, nodes := r.app, r.joined()
	via := nodes[(slices.Index(nodes, chooseNode(s, "node", nodes))+further)%len(nodes)]
	c := &appClient{
		app: a, node: r.nodes.all[via], random: r.w.rand(fmt.Sprint("client ", r.next())), pauses: s.args["pause"],
		noSteps: a.noSteps,
	}
	a.clients = append(a.clients, c)
	a.active.Add(1)
	a.working.Go(func() {
		defer a.active.Add(-1)
		defer c.disconnect()
		time.Sleep(time.Duration(1 + c.random.IntN(1e6)))
		work(c)
	})
}

// pause lets other clients and steps come between two requests.
func (c *appClient) pause() {
	limit := time.After(longestPause)
	for range map[string]int{"step": 1, "steps": 3}[c.pauses] {
		select {
		case <-*c.app.nextStep.Load():
		case <-c.noSteps:
		case <-limit:
			return
		}
	}
	if c.pauses == "long" {
		time.Sleep(time.Duration(c.random.Int64N(int64(longestPause))))
	}
	// Each scale is as likely as the others, from one message to a schema change.
	time.Sleep(time.Duration(1 + c.random.IntN(100_000<<c.random.IntN(11))))
}

// wakeClients ends the pauses that last for a step. The next step then meets the clients at any point of a request.
func (r *productRun) wakeClients() {
	if a := r.app; a != nil && a.active.Load() > 0 {
		close(*a.nextStep.Swap(new(make(chan struct{}))))
		r.sleep(time.Duration(hash(r.w.seed, "wake", r.next()) % uint64(15*time.Millisecond)))
	}
}

// awaitClients returns when all clients have ended.
func (a *productApp) awaitClients() {
	close(a.noSteps)
	a.working.Wait()
	a.noSteps = make(chan struct{})
}

func (c *appClient) connect() (err error) {
	if c.conn != nil {
		return nil
	}
	c.conn, err = connectPostgres(c.node.machine, cmp.Or(c.database, appSchema), ownerRole, testPassword)
	if err != nil || c.defaultLevel {
		return err
	}
	return c.run("SET consistency = quorum").err
}

func (c *appClient) disconnect() {
	if c.conn != nil {
		c.conn.close()
		c.conn = nil
	}
}

// run runs a statement. After an error the client has no connection, and so no open transaction.
func (c *appClient) run(format string, args ...any) pgAnswer {
	if err := c.connect(); err != nil {
		return pgAnswer{err: fmt.Errorf("%w: %v", errRefused, err)}
	}
	text := fmt.Sprintf(format, args...)
	answer := c.conn.query(text)
	if answer.err == nil {
		c.accepted = append(c.accepted, text)
		return answer
	}
	if c.disconnect(); stateOf(answer.err) == "42601" {
		c.mistake = fmt.Errorf("%s: %w", text, answer.err)
	}
	return answer
}

// transact runs a transaction, and commits it unless body returns an error.
func (c *appClient) transact(begin string, body func() error) history.Outcome {
	if c.run("%s", begin).err != nil || body() != nil {
		c.disconnect()
		return history.Refused
	}
	return outcomeOf(c.run("COMMIT"))
}

// runAll runs statements until one fails, and pauses after each.
func (c *appClient) runAll(statements ...string) error {
	for _, text := range statements {
		if err := c.run("%s", text).err; err != nil {
			return err
		}
		c.pause()
	}
	return nil
}

// outcomeOf returns what the manual promises for the answer to a COMMIT, or to a statement on transactional tables.
func outcomeOf(answer pgAnswer) history.Outcome {
	switch state := stateOf(answer.err); {
	case answer.err == nil && answer.tag != "ROLLBACK":
		return history.Done
	case answer.err == errBroken, state == "40003", strings.HasPrefix(state, "08"), strings.HasPrefix(state, "57P"):
		return history.Unknown
	}
	return history.Refused
}

// Undefined tables and columns read as this one row.
const undefined = "undefined"

// readApp runs a query string that has to succeed, and returns its rows in the order of their texts.
func (r *productRun) readApp(via int, format string, args ...any) []string {
	return r.readIn(appSchema, via, format, args...)
}

// readIn is readApp on a connection to some database.
func (r *productRun) readIn(database string, via int, format string, args ...any) []string {
	c := &appClient{node: r.nodes.all[via], database: database}
	defer c.disconnect()
	var answer pgAnswer
	r.await("unavailable", retryBound, func() string {
		answer = c.run(format, args...)
		if state := stateOf(answer.err); state == "42P01" || state == "42703" {
			answer.rows = []string{undefined}
		} else if answer.err != nil {
			return fmt.Sprintf("%s through node %d: %v", fmt.Sprintf(format, args...), via, answer.err)
		}
		return ""
	})
	return slices.Sorted(slices.Values(answer.rows))
}

func (r *productRun) checkAppStep(s productStep) stepOutcome {
	if r.app == nil {
		return stepSkipped
	}
	r.checkApp(r.coordinator(s))
	return stepRan
}

// checkApp lets the clients end under the present faults. Then it heals those, and checks what the clients were told.
func (r *productRun) checkApp(via int) {
	a := r.app
	if a == nil {
		return
	}
	a.awaitClients()
	for _, c := range a.clients {
		if c.mistake != nil {
			r.failf("refused", "%v", c.mistake)
		}
		for _, text := range c.accepted {
			r.result.statements[text] = true
		}
	}
	a.clients = nil
	r.checkLocks()
	if r.withdrawWish(); !r.appHasQuorum() {
		return
	}
	r.settle()
	r.awaitContact()
	r.checkClaims(via)
	r.checkTransfers(via)
	r.checkCarts(via)
	r.checkFolders(via)
	r.checkLoads(via)
	r.checkMigrations(via)
	r.checkBackfills(via)
	r.checkBulks(via)
	r.checkAuthors(via)
}

// dropApp checks and drops the application's schema, before a step that may lose its data by design.
func (r *productRun) dropApp() {
	if r.app != nil {
		r.checkApp(r.usable()[0])
		r.ddl(model.Accept, "DROP KEYSPACE %s", appSchema)
		if r.app.hasDatabase {
			r.dropDatabase()
		}
		r.app = nil
	}
}

// loseAppDisk prepares for the loss of a disk.
func (r *productRun) loseAppDisk() {
	if a := r.app; a != nil && (a.lostDisk || r.ring.Replicas(a.replication) < 2) {
		r.dropApp()
	} else if a != nil {
		a.lostDisk = true
	}
}

// request is a write of a client, with its outcome. The zero value is a write that was never sent.
type request struct {
	sent         bool
	outcome      history.Outcome
	begun, ended time.Time
	counted      bool
}

// do records a write.
func (q *request) do(write func() history.Outcome) {
	q.sent, q.begun = true, time.Now()
	q.outcome = write()
	q.ended = time.Now()
}

func (q *request) done() bool    { return q.sent && q.outcome == history.Done }
func (q *request) refused() bool { return !q.sent || q.outcome == history.Refused }

// allows reports whether the write's effect may be present, or absent.
func (q *request) allows(present bool) bool { return present && !q.refused() || !present && !q.done() }

func (q *request) String() string {
	if !q.sent {
		return "not sent"
	}
	return q.outcome.String()
}

// clientRequests are the kinds of request that a campaign counts beside the actions. A kind that never succeeds would
// make its check pass for nothing.
var clientRequests = []string{
	"a transfer", "an audit", "a lock", "an item", "a deletion", "a claim", "a load", "an alteration", "a migration",
	"a book", "a cascade", "a file", "a pruning", "a backfill", "a bulk write", "a bulk change of type", "a bulk index",
	"a write beside a bulk write",
}

// countRequest counts a request once. An unknown outcome counts as skipped.
func (r *productRun) countRequest(kind string, q *request) {
	if q.sent && !q.counted {
		q.counted = true
		outcomes := map[history.Outcome]stepOutcome{history.Done: stepRan, history.Refused: stepRefused}
		r.result.count(kind, cmp.Or(outcomes[q.outcome], stepSkipped))
	}
}
