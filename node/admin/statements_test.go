package admin

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
)

func TestAMemberThatIsNotHeardHasAPlainReason(t *testing.T) {
	for want, err := range map[string]error{
		"the node cannot be reached": fmt.Errorf("%w: dial tcp: %w", rpc.ErrUnreachable, syscall.ECONNREFUSED),
		"no answer within 3s":        rpc.ErrTimeout,
	} {
		if got := whyUnheard(err, 3*time.Second); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
