package api

import "fmt"

// Upgrade is the state of an upgrade that was held or finished.
type Upgrade struct {
	Held           bool `json:"upgrade_held" doc:"the upgrade waits for nodedb upgrade finish"`
	ClusterVersion int  `json:"cluster_version" doc:"the protocol version that the cluster uses"`
}

// String describes the state to an operator.
func (u Upgrade) String() string {
	if u.Held {
		return fmt.Sprintf("The upgrade is held at protocol version %d, so nodes can go back to the previous release.\n"+
			"To make the upgrade final, run: nodedb upgrade finish", u.ClusterVersion)
	}
	return fmt.Sprintf("The upgrade is finished: the cluster is at protocol version %d.", u.ClusterVersion)
}
