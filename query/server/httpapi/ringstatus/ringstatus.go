// Package ringstatus has the response of /v1/ring, which the HTTP API serves and the commands print.
// Start reading at Ring.
package ringstatus

import "strings"

// Ring is the cluster as one node sees it.
type Ring struct {
	Cluster string     `json:"cluster" doc:"the cluster's name"`
	Epoch   uint64     `json:"epoch" doc:"number of the newest metadata entry that this node has applied"`
	Nodes   []RingNode `json:"nodes" nullable:"false" doc:"in the order of their addresses"`

	Self string `json:"self,omitempty" doc:"host id of the node that answers"`

	ClusterVersion int `json:"cluster_version,omitempty" doc:"the protocol version that all members understand"`

	UpgradeHeld bool `json:"upgrade_held,omitempty" doc:"the upgrade to the release of the node that answers waits for nodedb upgrade finish"`

	Losses []LostKeyspace `json:"losses,omitempty" doc:"data lost with the nodes that are being removed or replaced"`

	Unreplicated []string `json:"unreplicated_keyspaces,omitempty" doc:"user keyspaces with a replication factor of 1, in a cluster of several nodes"`

	Tolerance *Tolerance `json:"fault_tolerance,omitempty"`

	Network
}

// Tolerance is what the cluster can lose, beyond the nodes that are down, while QUORUM and schema changes go on.
type Tolerance struct {
	Nodes     int      `json:"nodes" doc:"how many more nodes can be lost, whichever they are; -1: a quorum is missing"`
	Rack      bool     `json:"rack" doc:"any one rack can be lost instead"`
	Down      int      `json:"down" doc:"nodes that are down already"`
	Replicas  int      `json:"live_replicas" doc:"the fewest live replicas that any row has; 0 also without tables"`
	Keyspaces []string `json:"limiting_keyspaces,omitempty" doc:"the keyspaces that can lose no more than nodes"`
	Voters    bool     `json:"limited_by_voters" doc:"the metadata voters can lose no more than nodes"`
	Summary   string   `json:"summary" doc:"all this, for people"`
}

// Network is the datacenters of a cluster, and the links between its nodes.
type Network struct {
	Datacenters []Datacenter `json:"datacenters,omitempty" doc:"by name"`
	BrokenLinks []BrokenLink `json:"broken_links,omitempty" doc:"pairs of nodes that are both up, where calls fail"`
}

// Awaits reports whether anything may wait for the nodes of a datacenter: not while it is withdrawing or on standby.
func (n *Network) Awaits(datacenter string) bool {
	for _, dc := range n.Datacenters {
		if dc.Name == datacenter {
			return dc.Status != "withdrawing" && dc.Status != "standby"
		}
	}
	return true
}

// Datacenter is the status of one datacenter, and its distance from the others.
type Datacenter struct {
	Name   string `json:"name"`
	Status string `json:"status" enum:"active,withdrawing,standby,returning"`
	Links  []Link `json:"links,omitempty" doc:"to each other datacenter; missing if none of this one's nodes answered"`

	AwaitsFailback bool `json:"awaits_failback,omitempty" doc:"it returns only after nodedb failback"`
	Paused         bool `json:"paused,omitempty" doc:"it became unreachable while it was being added"`

	BlockingKeyspaces []string `json:"blocking_keyspaces,omitempty" doc:"it stays on standby, because it has too few nodes for their replication factor"`
}

// BlockedReturn says why some keyspaces keep a datacenter on standby, and what to do. The problem lacks its subject.
func BlockedReturn(datacenter string, keyspaces []string) (problem, fix string) {
	return "can't return from standby, because it has too few nodes for the replication factor of these keyspaces: " +
			strings.Join(keyspaces, ", "),
		"Start any node that is down. Otherwise lower their replication factor with ALTER KEYSPACE, or add nodes to datacenter " +
			datacenter + "."
}

// Link is one direction between two datacenters.
type Link struct {
	To               string  `json:"to"`
	RoundTripSeconds float64 `json:"round_trip_seconds,omitempty" doc:"median network delay; missing if unknown"`
	LagSeconds       float64 `json:"lag_seconds" doc:"age of the oldest write that is waiting as a hint"`
}

// BrokenLink names two nodes by their addresses.
type BrokenLink struct {
	From string `json:"from"`
	To   string `json:"to"`

	LargePacketsOnly bool `json:"large_packets_only,omitempty" doc:"small packets arrive, so an MTU is probably too high"`
}

// SplitBrainAdvice is the way out of diverged histories.
const SplitBrainAdvice = "Choose the side that stays, and send all clients there. Back up the other side with nodedb backup, " +
	"stop its nodes, and run nodedb recover on the side that stays. Then add the datacenter again with empty data " +
	"directories, and restore from the backup what you need."

// LostKeyspace is what of a keyspace goes with the nodes that are given up.
type LostKeyspace struct {
	Name    string  `json:"name"`
	Gone    float64 `json:"gone" doc:"fraction of the ring that has no replica left, 0 to 1"`
	Reduced float64 `json:"reduced" doc:"fraction that has lost some replicas; writes that only lost nodes acknowledged are lost"`
	Spans   string  `json:"spans,omitempty" doc:"the ordered tables with spans that have no replica left, for people"`

	Unmerged bool `json:"unmerged,omitempty" doc:"a failover had not finished, and relied on the lost nodes: writes acknowledged at QUORUM or SERIAL may be missing"`
}

// RingNode is one member.
type RingNode struct {
	HostID       string `json:"host_id"`
	Address      string `json:"address"`
	DC           string `json:"dc"`
	Rack         string `json:"rack"`
	State        string `json:"state" enum:"up,down,joining,leaving,removing"`
	Tokens       int    `json:"tokens" doc:"number of tokens"`
	LoadBytes    uint64 `json:"load_bytes" doc:"all disk space of the store: data, commit log, and files that await deletion"`
	PendingHints int64  `json:"pending_hints" doc:"hints for this node that are stored on the nodes that responded"`
	LostHints    int64  `json:"lost_hints" doc:"hints for this node that were dropped since those nodes started; repair delivers that data"`
	OpenBatches  int64  `json:"open_batches" doc:"logged batches in this node's batch log"`
	Ranges       int    `json:"ranges_to_copy" doc:"table ranges to stream to this node for a change of topology or replication"`
	Copied       int    `json:"ranges_copied" doc:"how many of ranges_to_copy have been streamed"`
	Open         bool   `json:"open,omitempty" doc:"the node is reachable from other machines and requires no authentication"`

	DataBytes  uint64 `json:"data_bytes" doc:"live SSTables, plus the uncompressed writes that are not flushed yet"`
	LogBytes   uint64 `json:"commit_log_bytes" doc:"including files kept for reuse"`
	Unreported bool   `json:"unreported,omitempty" doc:"the node did not answer: its sizes are unknown, and the sums of hints are partial"`

	Release string `json:"release,omitempty" doc:"of a node that is down, the last that it ran; missing if unknown"`
	Emptied bool   `json:"emptied,omitempty" doc:"the node is down, and a node with an empty data directory runs at its address"`

	Voter    bool `json:"voter,omitempty" doc:"the node is a metadata voter"`
	Diverged bool `json:"diverged,omitempty" doc:"split brain: its metadata has diverged from that of the node that answers"`

	DiskStalled bool `json:"disk_stalled,omitempty" doc:"the node reports that its disk hangs or is very slow"`
	Unhealthy   bool `json:"unhealthy,omitempty" doc:"requests avoid the node, because its disk is stalled and at least half of the disks are not"`
	CutOff      bool `json:"cut_off,omitempty" doc:"the node sends clients away, because it reaches too few nodes"`

	PeerAddress string `json:"peer_address,omitempty" doc:"IP:PORT that it advertises to other nodes"`
	CQLAddress  string `json:"cql_address,omitempty" doc:"IP:PORT that it advertises to drivers"`
	HTTPAddress string `json:"http_address,omitempty" doc:"IP:PORT of its HTTP API"`
}

// ToolAgent is the User-Agent of nodedb's own tools. They route no requests, so a drain does not wait for their probes.
const ToolAgent = "nodedb"
