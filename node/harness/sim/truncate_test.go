package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
)

func TestNodeThatMissesATruncateLosesNoQuorumWrite(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.net.Deafen(ip(3), rpc.VerbMetaLearn, rpc.VerbApplied)
		s.net.Deafen(ip(1), rpc.VerbMetaPull)
		s.net.Deafen(ip(2), rpc.VerbMetaPull)
		params := query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		result, err := s.begin(0, "read committed").engine.Query(s.t.Context(), &query.Session{Internal: true}, "TRUNCATE check.t", &params)
		s.succeed(err)
		if !strings.Contains(strings.Join(result.Warnings, ""), "QUORUM or LOCAL_QUORUM are safe") {
			s.t.Errorf("the warnings are %q", result.Warnings)
		}
		// The other replicas refuse the write, so its coordinator catches up and sends it again.
		s.wantThrough(3, consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		s.net.HealAll()
		time.Sleep(noticed)
		s.want("SELECT v FROM check.t", "1")
	})
}
