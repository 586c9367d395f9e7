package node

import (
	"fmt"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// placeAt has a node listen on ip. On a machine without that address it gives the node ports of its own on 127.0.0.1.
// It returns the node's entry for a join list.
func placeAt(c *config.Config, ip string) string {
	if c.Listen = loopback.Or(ip); c.Listen != ip {
		first := loopback.Ports()
		c.StoragePort, c.GossipPort, c.NativeTransportPort, c.HTTPPort = first, first+1, first+2, first+3
	}
	return fmt.Sprint(c.Listen, ":", c.StoragePort)
}

// seedConfigs returns the settings of n nodes that bootstrap one cluster, on PREFIX.1 and up.
func seedConfigs(prefix string, n int, newDir func() string) []*config.Config {
	configs, join := make([]*config.Config, n), make([]string, n)
	for i := range configs {
		c := config.Default()
		join[i] = placeAt(c, fmt.Sprint(prefix, ".", i+1))
		c.Data, c.Join, configs[i] = newDir(), join, c
	}
	return configs
}
