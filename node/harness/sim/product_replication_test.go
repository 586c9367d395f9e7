package sim

import (
	"maps"
	"strings"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

func hasAutomaticReplication(keyspace string) bool {
	return keyspace == appSchema || keyspace == appDatabase || strings.HasPrefix(keyspace, "nodedb_")
}

// followRing gives the automatic keyspaces of the model the replication for its ring.
func (r *productRun) followRing() {
	if r.app != nil {
		r.app.replication = r.ring.Automatic(r.app.replication)
	}
}

// checkAutomatic checks the factors of the automatic keyspaces once all moves have ended. Their datacenters are taken
// from the database: if a datacenter's last node leaves while another joins, the order decides whether it is kept.
func (r *productRun) checkAutomatic() {
	for name, got := range r.replications(r.usable()[0]) {
		if !hasAutomaticReplication(name) {
			continue
		}
		if want := r.ring.Automatic(got); !maps.Equal(got, want) {
			r.failf("wrong schema", "keyspace %s has %s, want %s", name, got.CQL(), want.CQL())
		}
		if name == appSchema && r.app != nil {
			r.app.replication = got
		}
	}
	r.adoptKeyspaces()
}

// createWithoutOptions checks the factors of a keyspace that states none, and drops it. No move may be running.
func (r *productRun) createWithoutOptions() {
	if r.ddl(model.Either, "CREATE KEYSPACE IF NOT EXISTS bare") != stepRan {
		return
	}
	got := r.replications(r.usable()[0])["bare"]
	if want := r.ring.Automatic(got); len(got) == 0 || !maps.Equal(got, want) {
		r.failf("wrong schema", "a keyspace without options has %s, want %s", got.CQL(), want.CQL())
	}
	r.ddl(model.Accept, "DROP KEYSPACE bare")
}

// raiseReplication runs nodedb replication --apply, which has to leave the stated factors of the model's keyspaces.
func (r *productRun) raiseReplication() {
	r.admin(r.usable()[0], "GET /v1/replication")
	r.admin(r.usable()[0], "POST /v1/replication/apply")
}
