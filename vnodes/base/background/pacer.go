package background

import "github.com/nodedb/nodedb/vnodes/base/throttle"

// Pacer has the operator's ceilings on background work, in bytes per second. The zero value has no limits. It is safe for
// concurrent use.
type Pacer struct {
	Repair    throttle.Limit // anti_entropy_throttle; also of purges and scrubs
	Streaming throttle.Limit // stream_throughput_outbound
	Hints     throttle.Limit // hinted_handoff_throttle, for each peer
	BatchLog  throttle.Limit // batchlog_replay_throttle
}
