package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/wire"
)

// WideOptions of Wide. Of Load, it uses Workloads (patterns of the cases' names), Seconds, Ops, Rows, InFlight, Settle and Progress.
type WideOptions struct {
	CompareOptions
	Self       string   // this program, which serves the empty handler
	Interfaces []string // nil: all. CQL is always measured, because it is the others' reference
	Seed       uint64
}

const (
	warmShare    = 4   // a measurement follows a warm-up of its length divided by this
	readBackRows = 100 // of those that a measurement wrote last
	leastWarm    = time.Second
)

// Wide measures each case through each interface that offers it, and beside its reference. A failure doesn't keep the
// other measurements from running; the report has those that succeeded.
func Wide(ctx context.Context, o WideOptions) (*WideReport, error) {
	cases, err := o.check()
	if err != nil {
		return nil, err
	}
	own := turn{s: o.build(o.Binary, ""), passes: o.Passes}
	report := &WideReport{Seed: o.Seed, Nodes: o.Nodes, own: own.s.name(), results: map[wideKey][]*Result{}}
	turns := []turn{own}
	switch {
	case o.Peer != "": // Its warm-up takes minutes, so all its passes are in one life, between those of nodedb.
		peer := turn{s: &peerSystem{command: o.Peer, prefix: o.Prefix, sync: o.PeerSync}, warm: o.PeerWarm, passes: o.Passes}
		own.passes, report.peer = 1, peer.s.name()
		turns = slices.Insert(slices.Repeat([]turn{own}, o.Passes), o.Passes/2, peer)
	case o.PeerBinary != "":
		peer := turn{s: o.build(o.PeerBinary, "build "+path.Base(o.PeerBinary)), passes: 1}
		own.passes, report.peer = 1, peer.s.name()
		turns = o.turns(own, peer)
	}
	null := &nullSystem{binary: o.Self, addr: o.Prefix + ".1:" + emptyPort, http: true}
	defer func() { _ = null.wipe() }() // it has no data
	_, nullPids, err := null.start(ctx, 1)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, t := range turns {
		w := &wideRun{o: &o, report: report, system: t.s.name(), nullPids: nullPids}
		if err := w.turn(ctx, t, cases); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", w.system, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	report.summarize(cases)
	return report, errors.Join(errs...)
}

func (o *WideOptions) build(binary, label string) system {
	flags := map[string]string{"postgres-port": postgresPort, "s3-port": s3Port, "dynamodb-port": dynamoPort}
	return &ownSystem{binary: binary, label: label, prefix: o.Prefix, sync: o.Sync, flags: flags}
}

// check refuses invalid options, and returns the cases that they select.
func (o *WideOptions) check() (cases []*wideCase, err error) {
	if o.Peer != "" && o.PeerBinary != "" {
		return nil, fmt.Errorf("%w: expected a command for the peer database or another build of nodedb, but not both", ErrOptions)
	}
	if err := o.checkSizes(); err != nil {
		return nil, err
	}
	for _, name := range o.Interfaces {
		if !slices.Contains(WideInterfaces(), name) {
			return nil, fmt.Errorf("%w: unknown interface %q: expected one of %s", ErrOptions, name, strings.Join(WideInterfaces(), ", "))
		}
	}
	selected := map[*wideCase]bool{}
	for _, pattern := range o.Load.Workloads {
		found := false
		for _, c := range wideCases {
			if ok, _ := path.Match(pattern, c.name); ok { // an invalid pattern matches nothing
				selected[c], found = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("%w: no case matches %q: expected one of %s", ErrOptions, pattern, strings.Join(WideCases(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(wideCases), func(c *wideCase) bool { return len(selected) > 0 && !selected[c] }), nil
}

// WideCases lists the names of Wide's cases.
func WideCases() (names []string) {
	for _, c := range wideCases {
		names = append(names, c.name)
	}
	return names
}

// wideRun is one life of a system.
type wideRun struct {
	o        *WideOptions
	report   *WideReport
	system   string
	binary   string // of nodedb; "" for the peer database
	nullPids []int
	load     Options
	admin    *wire.Client
	vias     []*via
	clients  map[*via][]client    // one for each host
	next     map[*caseTable]int64 // the first row that was never written; absent until the table exists
	stored   map[string]bool      // the buckets and DynamoDB tables that exist
}

func (w *wideRun) say(format string, args ...any) {
	if out := w.o.Load.Progress; out != nil {
		_, _ = fmt.Fprintf(out, w.system+": "+format+"\n", args...)
	}
}

// turn starts a system, warms it, measures the cases so often, and throws it away.
func (w *wideRun) turn(ctx context.Context, t turn, cases []*wideCase) (err error) {
	defer func() { err = errors.Join(err, t.s.wipe()) }()
	w.load = Options{InFlight: w.o.Load.InFlight}
	if w.load.Hosts, w.load.Pids, err = t.s.start(ctx, w.o.Nodes); err != nil {
		return err
	}
	if w.load, err = w.load.withDefaults(); err != nil {
		return err
	}
	if w.admin, err = wire.Dial(ctx, w.load.Hosts[0], wire.ClientOptions{Timeout: schemaTimeout}); err != nil {
		return err
	}
	defer func() { _ = w.admin.Close() }()
	if own, ok := t.s.(*ownSystem); ok {
		w.binary = own.binary
	} else {
		cases = slices.DeleteFunc(slices.Clone(cases), func(c *wideCase) bool { return c.table.own })
	}
	defer w.openClients(ctx)()
	w.next, w.stored = map[*caseTable]int64{}, map[string]bool{}
	if err := w.warmUp(ctx, cases, t.warm); err != nil {
		return err
	}
	var errs []error
	for i := 0; i < t.passes*len(cases) && ctx.Err() == nil; i++ {
		c := cases[i%len(cases)]
		costs, err := w.measureCase(ctx, c)
		errs = append(errs, err)
		w.say("%d/%d %s, µs:%s", i+1, t.passes*len(cases), c.name, costs)
	}
	return errors.Join(append(errs, ctx.Err())...)
}

// warmUp runs rounds of all cases until the geometric mean of their costs is steady. Its tables are then dropped.
func (w *wideRun) warmUp(ctx context.Context, cases []*wideCase, most time.Duration) error {
	if most <= 0 || len(cases) == 0 {
		return nil
	}
	warming := Warming{System: w.system, Workload: "all cases"}
	err := warming.until(most, func(d time.Duration) (*Result, error) {
		round, begun := &Result{}, time.Now()
		var costs []float64
		for _, c := range cases {
			res, err := w.measure(ctx, c, viaCQL, max(d/time.Duration(len(cases)), leastWarm))
			switch {
			case err == nil:
				round.Ops += res.Ops
				costs = append(costs, res.ServerCPU)
			case errors.Is(err, ErrServer) && ctx.Err() == nil: // a cold server may time out
				w.say("during warm-up: %v", err)
			default:
				return nil, err
			}
		}
		round.Seconds, round.ServerCPU = time.Since(begun).Seconds(), geometricMean(costs)
		w.say("warming up: %.1f µs after %.0f s", round.ServerCPU, warming.Seconds+round.Seconds)
		return round, nil
	})
	w.report.Warmed = append(w.report.Warmed, warming)
	if err != nil {
		return err
	}
	clear(w.next)
	return define(ctx, &w.load, w.admin, "DROP KEYSPACE "+w.load.Keyspace)
}

// measureCase measures a case through each interface, and returns the costs as a line of progress.
func (w *wideRun) measureCase(ctx context.Context, c *wideCase) (costs string, failed error) {
	for _, v := range w.vias {
		if !v.offers(c) || ctx.Err() != nil {
			continue
		}
		res, err := w.measure(ctx, c, v, w.o.Load.Seconds)
		if err != nil {
			costs += " " + v.name + " FAILED"
			failed = errors.Join(failed, fmt.Errorf("%s through %s: %w", c.name, v.name, err))
			continue
		}
		costs += fmt.Sprintf(" %s %.0f", v.name, res.ServerCPU)
		key := wideKey{w.system, c.name, v}
		w.report.results[key] = append(w.report.results[key], res)
	}
	return costs, failed
}

// measure warms a case briefly, measures it for d, and reads back the last rows that it wrote.
func (w *wideRun) measure(ctx context.Context, c *wideCase, v *via, d time.Duration) (res *Result, err error) {
	if err := w.provide(ctx, c.table, v); err != nil {
		return nil, err
	}
	if v == viaEmpty {
		c = &wideCase{name: c.name, table: c.table, do: emptyRequest}
	}
	lengths := []time.Duration{d / warmShare, d}
	if w.o.Load.Ops > 0 { // a count has no warm-up
		lengths = lengths[1:]
	}
	for _, d := range lengths {
		first, ops := w.next[c.table], cmp.Or(w.o.Load.Ops, math.MaxInt64)
		if c.before != nil {
			if res, err = w.send(ctx, c.table, c.before, v, stretch{first: first, d: d, ops: ops}); err != nil {
				return nil, err
			}
			ops = res.Ops
		}
		if res, err = w.send(ctx, c.table, c.do, v, stretch{first, d, ops, c.after == nil, w.o.Load.Settle}); err != nil {
			return nil, err
		}
		if c.after != nil {
			written := res.Ops * max(c.do.rows, 1)
			last := stretch{first: first + max(written-readBackRows, 0), ops: min(written, readBackRows)}
			if _, err := w.send(ctx, c.table, c.after, v, last); err != nil {
				return nil, fmt.Errorf("reading back: %w", err)
			}
		}
	}
	return res, nil
}

// filled is the number of rows that a table is filled with: whole partitions, and whole slices.
func (w *wideRun) filled(t *caseTable) int64 {
	unit := max(t.per, 100)
	return (min(t.rows, cmp.Or(w.o.Load.Rows, t.rows)) + unit - 1) / unit * unit
}

// provide creates and fills a table, and what stands for it in an interface that has a store of its own.
func (w *wideRun) provide(ctx context.Context, t *caseTable, v *via) error {
	fill := func(v *via) error {
		if t.rows == 0 {
			return nil
		}
		_, err := w.send(ctx, t, cmp.Or(t.fill, putRow), v, stretch{ops: w.filled(t)})
		return err
	}
	if _, exists := w.next[t]; !exists {
		if err := define(ctx, &w.load, w.admin, strings.Split(w.expand(t.schema, t), "; ")...); err != nil {
			return err
		}
		w.next[t] = 0
		if err := fill(viaCQL); err != nil {
			return err
		}
	}
	if name := v.name + " " + t.name; v.requests != nil && !w.stored[name] {
		w.stored[name] = true
		if _, err := w.clients[v][0].ask(&statement{request: createStore, table: t}, &call{}); err != nil {
			return err
		}
		return fill(v)
	}
	return nil
}

func (w *wideRun) expand(text string, t *caseTable) string {
	key := "p = ?"
	if t.per > 0 {
		key += " AND c = ?"
	}
	return strings.NewReplacer("{t}", w.load.Keyspace+"."+t.name, "{key}", key).Replace(text)
}

// stretch says which rows a request is sent for, and for how long.
type stretch struct {
	first  int64
	d      time.Duration // 0: until ops requests are done, which is not measured
	ops    int64
	random bool          // draw from the rows of the fill, instead of counting from first
	settle time.Duration // first wait until the servers have been idle for so long
}

// send sends a request through an interface again and again, checks each answer, and returns what that cost.
func (w *wideRun) send(ctx context.Context, t *caseTable, q *request, v *via, s stretch) (*Result, error) {
	r := &run{o: &w.load, w: &Workload{Name: t.name}, space: newRowSpace(s.first), meter: meter{w.load.Pids}}
	text := w.expand(q.text, t)
	drivers, err := connect(ctx, &w.load, []string{text})
	if err != nil {
		return nil, err
	}
	defer closeAll(drivers)
	if r.sessions = drivers; v != viaCQL {
		r.sessions = nil
		st := newStatement(q, t, text, drivers[0].(*lean).prepared[0])
		for _, c := range w.clients[v] {
			r.sessions = append(r.sessions, newBlocking(func(sent *call) (answer, error) { return c.ask(st, sent) }, nil))
		}
		defer closeAll(r.sessions)
	}
	if err := r.meter.settle(ctx, t.name, s.settle, r.say); err != nil {
		return nil, err
	}
	if v == viaEmpty {
		r.meter.pids = w.nullPids
	}
	inFlight := w.load.InFlight[0]
	if s.d == 0 && (v == viaCQL || v.requests != nil) { // a fill would otherwise wait for a sync every few rows
		inFlight = max(inFlight, DefaultInFlight)
	}
	r.makeWorkers(int(min(int64(inFlight), max(s.ops, 1))))
	row, rows := caseRow{table: t, seed: w.o.Seed, filled: w.filled(t)}, max(q.rows, 1)
	begin := func(o *op) {
		row := row.plus(r.space.next.Add(rows) - rows)
		if s.random && row.filled > 0 {
			row.n = int64(row.random(-1)%uint64(row.filled/rows)) * rows
		}
		o.call.values, o.wanted = q.draw(row)
		o.call.logged, o.call.pageSize = q.logged, q.pageSize
		if q.batch {
			o.call.batch = int(rows)
		}
	}
	res, err := r.phase(ctx, "", []Share{{100, &kind{text, begin, q.check}}}, s.d, s.ops, 0)
	w.next[t] = max(w.next[t], (r.space.next.Load()/partitionSize+1)*partitionSize) // the next writes begin a partition
	return res, err
}

// check compares a page of an answer with the rows that are still expected, and reports whether another page follows.
func (q *request) check(o *op, a answer) (again bool, err error) {
	for a.Next() {
		row, want := a.Row(), o.wanted
		n := len(row)
		if len(want) < n {
			return false, fmt.Errorf("%w: an unexpected row %.40q", ErrWrong, row)
		}
		for at := n; q.anyOrder && at+n <= len(want) && !bytes.Equal(want[0], row[0]); at += n {
			for i := range n {
				want[i], want[at+i] = want[at+i], want[i]
			}
		}
		if !slices.EqualFunc(row, want[:n], bytes.Equal) {
			return false, fmt.Errorf("%w: the row %.40q, expected %.40q", ErrWrong, row, want[:n])
		}
		o.wanted = want[n:]
	}
	if again = len(o.call.pageState) > 0; a.Err() == nil && !again && len(o.wanted) > 0 {
		return false, fmt.Errorf("%w: the answer lacks %d values, from %.40q on", ErrWrong, len(o.wanted), o.wanted[0])
	}
	return again, a.Err()
}
