package node

import "github.com/nodedb/nodedb/gossip/metalog"

// MetadataState returns the newest state of the metadata log that this node has applied. Unlike Status it queries no
// other node, so a test can poll it. The caller must not change the state.
func (n *Node) MetadataState() *metalog.State { return n.log.State() }
