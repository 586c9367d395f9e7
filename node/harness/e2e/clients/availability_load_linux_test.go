package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

// keyWriter writes one key, and returns the address of the node that served the request.
type keyWriter func(ctx context.Context, key int) (node string, err error)

// application is one kind of client, with the outcomes of its requests.
type application struct {
	name    string
	writers []keyWriter     // each has one request at a time
	hosts   []string        // the only nodes that the client knows; nil if it discovers nodes
	pools   []*pgxpool.Pool // of a SQL client

	mu       sync.Mutex
	outcomes []requestOutcome
}

type requestOutcome struct {
	key          int
	node         string
	err          error
	began, ended time.Time
}

// since returns the requests that have ended after a time.
func (a *application) since(from time.Time) []requestOutcome {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(a.outcomes), func(o requestOutcome) bool { return o.ended.Before(from) })
}

// startLoad has each writer send up to 20 requests a second. The function stop waits for the running requests.
func (r *eventRun) startLoad() (stop func()) {
	const keysPerApplication = 1_000_000
	var stopped atomic.Bool
	var running sync.WaitGroup
	for i, a := range r.apps { // On a busy machine, the JVM would take minutes to start beside the others' load.
		a.send(a.writers[0], i*keysPerApplication)
	}
	for i, a := range r.apps {
		var sent atomic.Int32
		for _, write := range a.writers {
			running.Go(func() {
				for pace := time.Tick(50 * time.Millisecond); !stopped.Load(); <-pace {
					a.send(write, i*keysPerApplication+int(sent.Add(1)))
				}
			})
		}
	}
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

func (a *application) send(write keyWriter, key int) {
	ctx, cancel := context.WithTimeout(context.Background(), e2e.Wait)
	defer cancel()
	o := requestOutcome{key: key, began: time.Now()}
	o.node, o.err = write(ctx, key)
	a.mu.Lock()
	defer a.mu.Unlock()
	o.ended = time.Now()
	a.outcomes = append(a.outcomes, o)
}

// wantAllNodesUsed waits until each running node has served each client that can know the node.
func (r *eventRun) wantAllNodesUsed(when string) {
	began := time.Now()
	for range time.Tick(500 * time.Millisecond) {
		var problems []string
		for _, a := range r.apps {
			outcomes := a.since(began)
			if unused := r.unusedNodes(a, outcomes); len(unused) > 0 {
				problem := fmt.Sprintf("%s does not use %v %s", a.name, unused, when)
				if len(outcomes) > 0 {
					problem += fmt.Sprintf(" (the error of its last request: %v)", outcomes[len(outcomes)-1].err)
				}
				problems = append(problems, problem)
				for _, pool := range a.pools {
					pool.Reset() // By itself, a pool renews working connections only after an hour.
				}
			}
		}
		if len(problems) == 0 {
			return
		}
		if time.Since(began) > returnWithin {
			r.failf("%s", strings.Join(problems, "; "))
			return
		}
	}
}

func (r *eventRun) unusedNodes(a *application, outcomes []requestOutcome) (unused []string) {
	for _, n := range r.cluster.Nodes {
		served := func(o requestOutcome) bool { return o.err == nil && o.node == n.IP }
		if n.Running() && (a.hosts == nil || slices.Contains(a.hosts, n.IP)) && !slices.ContainsFunc(outcomes, served) {
			unused = append(unused, n.IP)
		}
	}
	return unused
}

// failf fails the event, with a line in the list under the table.
func (r *eventRun) failf(format string, args ...any) {
	fmt.Printf("- %s FAILED: %s\n", r.name, fmt.Sprintf(format, args...))
	r.Fail()
}

// sinceStep returns how long after the latest step a time is.
func (r *eventRun) sinceStep(at time.Time) time.Duration {
	for _, step := range slices.Backward(r.steps) {
		if step.Before(at) {
			return at.Sub(step)
		}
	}
	return 0
}

// report prints the event's rows of the table and its first errors, and checks them against the promise.
func (r *eventRun) report() {
	for _, a := range r.apps {
		var failed []requestOutcome
		var lastError, slowest time.Duration
		outcomes := a.since(r.steps[0])
		for _, o := range outcomes {
			slowest = max(slowest, o.ended.Sub(o.began))
			if o.err != nil {
				failed = append(failed, o)
				lastError = max(lastError, r.sinceStep(o.ended))
			}
		}
		fmt.Printf("| %s | %s | %d | %d | %.1f | %.1f |\n",
			r.name, a.name, len(outcomes), len(failed), lastError.Seconds(), slowest.Seconds())
		defer r.judge(a, failed, lastError, slowest) // The list follows the whole table.
	}
	if overlaps := r.bank.overlaps.Load(); r.planned && overlaps > 0 {
		r.failf("%d row locks were granted while another transaction held them", overlaps)
	}
}

func (r *eventRun) judge(a *application, failed []requestOutcome, lastError, slowest time.Duration) {
	switch {
	case r.planned && len(failed) > 0:
		r.failf("%s: %d requests failed, want none", a.name, len(failed))
	case lastError > errorsEndWithin:
		r.failf("%s: errors went on for %.1f s, want at most %s", a.name, lastError.Seconds(), errorsEndWithin)
	case slowest > stallLimit:
		r.failf("%s: a request took %.1f s, want at most %s", a.name, slowest.Seconds(), stallLimit)
	}
	for i, o := range failed {
		if i < 3 || i == len(failed)-1 {
			fmt.Printf("- %s, %s, error %d at %s (+%.1f s), key %d, node %q: %.400s\n", r.name, a.name, i+1,
				o.ended.Format("15:04:05.000"), o.ended.Sub(r.steps[0]).Seconds(), o.key, o.node,
				strings.Join(strings.Fields(o.err.Error()), " "))
		}
	}
}

// wantAcknowledgedWrites looks for each acknowledged key, and checks that the accounts have paid for each payment.
func (r *eventRun) wantAcknowledgedWrites() {
	ctx := e2e.Deadline(r.T, e2e.Wait)
	pool := r.pool(r.fromManual(severalHostsURL))
	rows, err := pool.Query(ctx, "SELECT k::text FROM payments")
	r.ok(err)
	payments, err := pgx.CollectRows(rows, pgx.RowTo[string])
	r.ok(err)
	var sum int
	r.ok(pool.QueryRow(ctx, "SELECT sum(balance) FROM accounts").Scan(&sum))
	if sum != -len(payments) {
		r.failf("the balances add up to %d after %d payments of 1", sum, len(payments))
	}
	// Two of the drivers write at LOCAL_ONE by default, so the read requires all replicas.
	stored := map[string]bool{}
	for _, key := range append(payments, e2e.Ask(r.T, r.cluster.Nodes[1], consistency.All, "SELECT k FROM ks.t")...) {
		stored[key] = true
	}
	for _, a := range r.apps {
		fine := func(o requestOutcome) bool { return o.err != nil || stored[e2e.Itoa(o.key)] }
		if lost := slices.DeleteFunc(a.since(time.Time{}), fine); len(lost) > 0 {
			r.failf("%s: %d acknowledged writes are lost, such as key %d through %s", a.name, len(lost), lost[0].key, lost[0].node)
		}
	}
}
