package node

import (
	"context"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/s3"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newObjectStore returns the store of S3's buckets. Every node has one, to collect garbage and to check buckets, whether
// its S3 port is open or not.
func newObjectStore(n *instance, engine *query.Engine) *objectstore.Store {
	collects := func(t *schema.Table, token vnodes.Token) bool { // a restore may yet bring the chunks of garbage
		return !t.Options.Restoring() && n.cluster.isFirstLiveReplica(t, token)
	}
	return objectstore.New(objectstore.Options{
		Executor: engine.Executor(), Collects: collects, NewID: n.Host.NewID, Logger: n.logger,
		Steady: n.purger.Load().SteadyTime, Metrics: n.metrics, ChunkBytes: n.Host.ObjectChunkBytes,
	})
}

// purgesPerCollection is the pause between two collections of buckets' garbage, as a multiple of purge_interval.
const purgesPerCollection = 5

func (n *instance) collectObjects(life context.Context) {
	n.doors.objects.Run(life, purgesPerCollection*time.Duration(n.Config.PurgeInterval))
}

// serveS3 opens the S3 port, if one is set.
func (n *instance) serveS3() error {
	if n.Config.S3Port == 0 {
		return nil
	}
	l, err := n.listen(n.Config.S3Port)
	if err != nil {
		return busy("s3_port", err)
	}
	server := s3.New(s3.Options{
		Engine: n.doors.engine, Store: n.doors.objects, Signatures: n.security.Signatures("s3"), Bearer: n.security.Bearer(),
		Names: n.webNames(), NewID: n.Host.NewID, Logger: n.logger, Metrics: n.metrics, Connections: n.doors.connections,
	})
	n.doors.s3 = server
	n.jobs.Go(func() {
		n.ended("S3", http.ErrServerClosed, server.Serve(n.security.ClientListener(n.files.GuardClients(l), security.PlainHTTP)))
	})
	return nil
}

// isFirstLiveReplica reports whether this node is the leader of a token's replicas.
func (c *cluster) isFirstLiveReplica(t *schema.Table, token vnodes.Token) bool {
	view := c.View()
	placement, _, ok := view.PlacementOf(t)
	if !ok {
		return false
	}
	leader := view.Ring.Leader(placement.Replicas(token, nil).Old, c.Alive)
	return leader != nil && leader.ID == c.self
}
