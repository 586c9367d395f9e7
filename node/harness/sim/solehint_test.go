package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
)

func TestAWriteAtAnyWarnsIfNoReplicaGetsIt(t *testing.T) {
	tell(t, 1, 1<<20, func(s story) {
		engine := s.begin(0, "read committed").engine
		s.kill(3)
		seen := map[bool]bool{}
		for p := range 20 {
			insert := fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 0)", p)
			down := s.try(consistency.One, insert).Err != nil
			seen[down] = true
			for _, statement := range []string{insert, "BEGIN BATCH " + insert + " APPLY BATCH"} {
				params := query.Params{Level: consistency.Any, Timestamp: query.NoTimestamp}
				result, err := engine.Query(s.t.Context(), &query.Session{Internal: true}, statement, &params)
				s.succeed(err)
				if strings.Contains(strings.Join(result.Warnings, ""), "only as a hint") != down {
					s.t.Errorf("%s warns of %q; its replica is down: %t", statement, result.Warnings, down)
				}
			}
		}
		if len(seen) != 2 {
			s.t.Error("the partitions are not on both live and dead nodes")
		}
	})
}
