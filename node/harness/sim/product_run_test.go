package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// productRun executes one script: whole nodes in a synctest bubble, a sequential client with the model,
// and the concurrent clients of productApp.
type productRun struct {
	*testing.T
	w      *world
	setup  productStep // the script's first step
	folder string      // on the real disk, for backups
	serial int         // the last number given out for a value, a request or an id

	db   model.Database
	ring model.Ring
	role bool // the roles exist

	nodes    productNodes
	fault    productFault
	moves    productMoves
	backups  productBackups
	imported productImport
	series   *productSeries // see liveSeries
	app      *productApp    // see needApp
	logs     map[*model.Table]*productLog
	lostLogs map[*model.Table]bool // see renewLogs

	result productResult
}

// productResult is what came of a script.
type productResult struct {
	Seed    uint64
	Failure string // "KIND: what happened"; "" if it passed
	Script  string // up to the step that failed, with the tables and nodes that its steps really used
	Counts  map[string]map[stepOutcome]int
	CPU     float64 // seconds
	Virtual time.Duration
	Hash    uint64 // of the history

	AgreedBlocks, DifferingBlocks int64 // of the columnar cache, in the steps cached-quorum

	Ingesters map[int]bool // the nodes that were seen to ingest the rows of a large transaction as files

	statements, requests map[string]bool // that the nodes accepted, and that were sent over HTTP
}

func (p *productResult) count(name string, outcome stepOutcome) {
	if p.Counts[name] == nil {
		p.Counts[name] = map[stepOutcome]int{}
	}
	p.Counts[name][outcome]++
}

// productFailure ends a run, as a panic's value.
type productFailure string

// failf ends the run. Shrinking keeps the kind of a failure the same.
func (r *productRun) failf(kind, format string, args ...any) {
	panic(productFailure(kind + ": " + fmt.Sprintf(format, args...)))
}

func failureKind(failure string) string {
	kind, _, _ := strings.Cut(failure, ":")
	return kind
}

// runScript executes a script in a bubble of its own.
func runScript(t *testing.T, script productScript) *productResult {
	used := cpuSeconds()
	r := &productRun{setup: script[0], db: model.Database{}, ring: model.Ring{}, folder: scratchFolder(t)}
	r.logs, r.lostLogs = map[*model.Table]*productLog{}, map[*model.Table]bool{}
	r.result = productResult{
		Seed: uint64(r.setup.number("seed")), Counts: map[string]map[stepOutcome]int{},
		Ingesters: map[int]bool{}, statements: map[string]bool{}, requests: map[string]bool{},
	}
	seedRandom(t, r.result.Seed)
	synctest.Test(t, func(t *testing.T) {
		r.T, r.w = t, newProductWorld(r.result.Seed)
		r.w.configure = r.configure
		r.execute(script)
		for _, m := range r.w.machines {
			m.close() // or a node that failed to start would start again
		}
		if r.app != nil { // after a failure, clients may still be working
			r.app.awaitClients()
		}
		r.w.end()
		if r.result.Failure == "" && r.w.failed() {
			r.result.Failure = "node stopped: " + r.w.mu.failures[0]
		}
		r.result.Virtual, r.result.Hash = r.w.history.now(), r.w.history.hash()
	})
	if err := os.RemoveAll(r.folder); err != nil {
		t.Error(err)
	}
	if *traced != "" {
		if err := r.w.history.save(*traced); err != nil {
			t.Error(err)
		}
	}
	if !*worker {
		runtime.GC()
		runtime.GC() // the second one empties sync.Pools: a channel from this bubble must not be used in the next
	}
	result := r.result // a copy, which does not keep the nodes in memory
	result.CPU = cpuSeconds() - used
	return &result
}

// scratchFolder prefers a file system in memory, because a backup syncs every file that it writes.
func scratchFolder(t *testing.T) string {
	folder := fmt.Sprintf("/dev/shm/nodedb-sim-%07d", os.Getpid()) // all workers would draw the same random name
	if os.RemoveAll(folder) != nil || os.Mkdir(folder, 0o700) != nil {
		return t.TempDir()
	}
	return folder
}

var quietNetwork = simnet.Faults{MinDelay: 100 * time.Microsecond, MaxDelay: 2 * time.Millisecond}

// newProductWorld returns a world without machines.
func newProductWorld(seed uint64) *world {
	f := &family{name: "product", faults: func(*rand.Rand, *conf) []*fault { return nil }}
	// A worker always keeps the nodes' logs. Logging draws on the runtime's random numbers, so -story would change its history.
	w := newWorld(scenario{seed: seed, family: f}, *traced != "" || *worker)
	w.blobBytes = smallBlobBytes
	w.machines = nil
	w.conf.tokens = make([]int, firstLargeNode+largeClusterSize)
	w.net.SetFaults(quietNetwork)
	return w
}

// execute runs the steps and the final check, until the first failure.
func (r *productRun) execute(script productScript) {
	var done productScript
	defer func() {
		r.result.Script = done.String()
		switch p := recover().(type) {
		case nil:
		case productFailure:
			r.result.Failure = string(p)
			r.w.history.say("FAILURE: %s", p)
		default:
			panic(p)
		}
	}()
	for _, step := range script {
		step.args = maps.Clone(step.args) // a step records the table and node that it used
		done = append(done, step)
		r.w.history.say("STEP %s", step)
		outcome := step.action.run(r, step)
		r.w.history.say("STEP %s: %s", step, outcome)
		r.result.count(step.action.name, outcome)
		r.wakeClients()
		r.sleep(time.Millisecond)
	}
	r.w.history.say("STEP the final check")
	r.finalCheck()
}

// sleep lets virtual time pass. It ends the run if a node has stopped by itself.
func (r *productRun) sleep(d time.Duration) {
	time.Sleep(d + 7) // off the instants of the nodes' timers
	if r.w.failed() {
		r.failf("node stopped", "%s", r.w.mu.failures[0])
	}
}

// await polls until why returns "". After the bound, the last reason is a failure.
func (r *productRun) await(kind string, bound time.Duration, why func() string) {
	begun, recovering := time.Now(), r.fault.recovering
	for reason := why(); reason != ""; reason = why() {
		if time.Since(begun)-(r.fault.recovering-recovering) > bound {
			r.failf(kind, "after %v: %s", bound, reason)
		}
		r.sleep(min(10*time.Millisecond+time.Since(begun)/4, time.Second))
	}
}

// next returns a number that no earlier step has used.
func (r *productRun) next() int {
	r.serial++
	return r.serial
}

// judge compares the database's answer to a request with the model's verdict. refusal is nil if it was accepted.
func (r *productRun) judge(verdict model.Verdict, request string, refusal error) stepOutcome {
	switch {
	case refusal != nil && verdict == model.Accept:
		r.failf("refused", "%s: %v", request, refusal)
	case refusal == nil && verdict == model.Refuse:
		r.failf("accepted", "%s has to be refused", request)
	case refusal != nil:
		return stepRefused
	}
	return stepRan
}

// choose returns the candidate that an argument names, or else the next one, and records the choice in the step.
func choose[T any](s productStep, arg string, candidates []T, name func(T) string) (chosen T, ok bool) {
	if len(candidates) == 0 {
		return chosen, false
	}
	i := max(0, slices.IndexFunc(candidates, func(c T) bool { return name(c) >= s.text(arg) }))
	s.args[arg] = name(candidates[i])
	return candidates[i], true
}

// chooseTable returns one of the tables that fit, or nil. Only import steps change imported tables.
func (r *productRun) chooseTable(s productStep, arg string, fits func(*model.Table) bool) *model.Table {
	tables := slices.DeleteFunc(r.db.Tables(), func(t *model.Table) bool { return t.Keyspace == sourceKeyspace || !fits(t) })
	t, _ := choose(s, arg, tables, (*model.Table).FullName)
	return t
}

func anyTable(*model.Table) bool       { return true }
func plainTable(t *model.Table) bool   { return t.Kind == model.Plain }
func counterTable(t *model.Table) bool { return t.Kind == model.Counter }
func rowTable(t *model.Table) bool     { return t.Kind != model.Counter }

// chooseKeyspace returns a keyspace other than the imported one, or nil.
func (r *productRun) chooseKeyspace(s productStep) *model.Keyspace {
	all := slices.DeleteFunc(r.db.Keyspaces(), func(k *model.Keyspace) bool { return k.Name == sourceKeyspace })
	k, _ := choose(s, "keyspace", all, func(k *model.Keyspace) string { return k.Name })
	return k
}

// chooseNode returns one of some nodes, or 0.
func chooseNode(s productStep, arg string, nodes []int) int {
	i, _ := choose(s, arg, nodes, func(i int) string { return fmt.Sprint(i) })
	return i
}

func (r *productRun) waitStep(s productStep) stepOutcome {
	r.sleep(time.Duration(s.number("seconds")) * time.Second)
	return stepRan
}
