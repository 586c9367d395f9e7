package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

// sourceKeyspace is the keyspace of the second cluster. Its table o has values, and f has only key columns.
const sourceKeyspace = "src"

// productImport is a migration from a second cluster. The application writes to the source until it switches over, and
// to this cluster afterwards. An import may run at any time.
type productImport struct {
	source   *model.Keyspace // nil: the source has not been started
	behind   bool            // the source has changed since the last import
	switched bool
	dual     bool // imports use --dual-writes, and a write to the source stands for one that failed in this cluster
}

func (r *productRun) onSource(s history.Statement) {
	s.Level = consistency.One
	_, err := r.send(sourceNode, s)
	r.judge(model.Accept, "on the source, "+s.CQL, err)
}

// needSource starts the second cluster, with a few rows in each table.
func (r *productRun) needSource() {
	if r.imported.source != nil {
		return
	}
	r.newNode(sourceNode, "east", 1)
	r.start(sourceNode)
	k := model.NewKeyspace(sourceKeyspace, model.Replication{model.Anywhere: 1})
	r.imported.source = k
	r.onSource(history.Statement{CQL: "CREATE KEYSPACE src WITH replication = " + k.Replication.CQL()})
	for _, table := range [][2]string{{"o", model.Plain}, {"f", model.Keys}} {
		t, create := newModelTable(k.Name, table[0], table[1], 864000, r.next())
		k.Tables[t.Name] = t
		r.onSource(history.Statement{CQL: create})
		for p := range productPartitions {
			r.writeToSource(r.applicationWrite(t, model.Key{P: p, C: p / 4}, []string{"insert", "keys"}[p%2]))
		}
	}
}

func (r *productRun) applicationWrite(t *model.Table, k model.Key, what string) tableWrite {
	switch what {
	case "delete":
		return deletion(t, k, "row")
	case "keys":
		return r.insertion(t, k, 0)
	}
	return r.insertion(t, k, r.next(), "v")
}

func (r *productRun) writeToSource(w tableWrite) {
	r.sleep(time.Millisecond)
	s, timestamp := r.statementOf(writeOptions{time: "now"}, []tableWrite{w})
	r.onSource(s)
	r.apply(w, timestamp, 0, time.Now(), false)
	r.imported.behind = true
}

func (r *productRun) sourceWrite(s productStep) stepOutcome {
	if r.imported.switched {
		return stepSkipped
	}
	r.needSource()
	t := r.imported.source.Tables[strings.TrimPrefix(s.text("to"), "src.")]
	r.writeToSource(r.applicationWrite(t, keyOf(s), s.text("what")))
	return stepRan
}

// appWrite writes to an imported table. The first one is the switch, which follows a last import.
func (r *productRun) appWrite(s productStep) stepOutcome {
	if r.needSource(); r.imported.behind && r.runImport(r.usable()[0]) == stepSkipped {
		return stepSkipped
	}
	r.imported.switched = true
	t := r.db.Table(sourceKeyspace, strings.TrimPrefix(s.text("to"), "src."))
	return r.write(r.usable()[0], writeOptions{time: "now"}, r.applicationWrite(t, keyOf(s), s.text("what")))
}

func (r *productRun) importStep(s productStep) stepOutcome {
	r.needSource()
	r.settle()
	first := r.db[sourceKeyspace] == nil
	outcome := r.runImport(r.coordinator(s))
	if first && outcome == stepRan {
		r.setGrace(r.db.Table(sourceKeyspace, "o"), s.number("grace"), "")
	}
	return outcome
}

func (r *productRun) dualImportStep(s productStep) stepOutcome {
	if r.db[sourceKeyspace] == nil {
		r.imported.dual = true
	}
	return r.importStep(s)
}

// localIsQuorum reports whether LOCAL_QUORUM, which imports and uploads use, works through every node and means QUORUM.
func (r *productRun) localIsQuorum(replication model.Replication) bool {
	dc := r.ring[r.members()[0]].DC
	for _, n := range r.ring {
		if n.DC != dc || n.Waiting {
			return false
		}
	}
	return len(replication) == 1 && r.ring.Replicas(replication) >= replication.Quorum()
}

func (r *productRun) canImport() bool {
	all := append([]model.Replication{{model.Anywhere: 1}}, r.moves.internal...)
	if k := r.db[sourceKeyspace]; k != nil {
		all = append(all, k.Replication)
	}
	return !r.fault.leapt && !slices.ContainsFunc(all, func(x model.Replication) bool { return !r.localIsQuorum(x) })
}

func (r *productRun) runImport(via int) stepOutcome {
	r.withdrawWish()
	if r.settle(); !r.canImport() {
		return stepSkipped
	}
	r.awaitClocks()
	connect := wire.ClientOptions{Dial: r.w.ports.dial}
	replication := model.Replication{model.Anywhere: min(3, r.ring.Owners(model.Anywhere))}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	o := migrate.Options{
		From: session.Options{Hosts: []string{ip(sourceNode)}, Connect: connect},
		To:   session.Options{Hosts: []string{ip(via)}, Connect: connect},
		Only: []string{sourceKeyspace}, Replication: replication.CQL(), Parallel: 2,
	}
	if r.imported.dual {
		o.DualWrites, o.WriteDelay = true, time.Second
	}
	if r.imported.switched {
		r.finishImport(ctx, via, o)
		o.Verify = o.DualWrites // Only --finish protects all of the application's writes from corrections.
	}
	summary, err := migrate.Run(ctx, o)
	r.w.history.say("import: %+v %v", summary, err)
	r.judge(model.Accept, "the import", err)
	r.sleep(50 * time.Millisecond)
	r.awaitContact()
	if r.db[sourceKeyspace] == nil {
		r.db[sourceKeyspace] = r.imported.source.Clone(time.Now())
		r.db[sourceKeyspace].Replication = replication
	}
	for name, t := range r.imported.source.Tables {
		r.db.Table(sourceKeyspace, name).Merge(time.Now(), t)
	}
	r.imported.behind = false
	r.adoptKeyspaces()
	return stepRan
}

// finishImport checks that a finished import is refused, and then allows imports again, as each refusal advises.
func (r *productRun) finishImport(ctx context.Context, via int, o migrate.Options) {
	finish := o
	finish.Finish = true
	summary, err := migrate.Run(ctx, finish)
	r.judge(model.Accept, "finishing the import", err)
	for range summary.Tables {
		if _, err = migrate.Run(ctx, o); !errors.Is(err, migrate.ErrFinished) {
			r.failf("accepted", "a finished import ends with %v", err)
			return
		}
		_, allow, _ := strings.Cut(err.Error(), "again with: ")
		r.insist(via, nil, history.Statement{CQL: allow, Level: consistency.Quorum})
	}
}
