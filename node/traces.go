package node

import (
	"context"
	"net/http"

	"github.com/nodedb/nodedb/node/telemetry"
)

// exportTraces sends traced requests to a collector, if one is set. REQUIRES: the doors are not open yet.
func (n *Node) exportTraces(life context.Context) {
	c := n.Config
	if c.OTLPEndpoint == "" {
		return
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the headers are for this collector alone
	e := telemetry.New(telemetry.Options{Endpoint: c.OTLPEndpoint, Headers: c.OTLPHeaders, Cluster: c.ClusterName, Release: n.Release, Logger: n.logger, Metrics: n.metrics,
		Client: &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}, CheckRedirect: stay}})
	n.cluster.traces.Export = e.Add
	n.goBackground(func() { e.Run(life) })
}
