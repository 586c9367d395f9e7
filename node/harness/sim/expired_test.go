package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// One replica misses the writes that have replaced its values, and returns after the others have freed them.
func TestFreedCellsCoverOlderValues(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		const rows, size = 20, 1000
		s.play("CREATE TABLE check.e (p int PRIMARY KEY, v text)")
		write := func(level consistency.Level, count, ttl int) {
			for p := range count {
				s.must(level, fmt.Sprintf("INSERT INTO check.e (p, v) VALUES (%d, '%s') USING TTL %d", p, strings.Repeat("v", size), ttl))
			}
		}
		write(consistency.All, rows+1, 0)
		s.kill(3)
		write(consistency.Quorum, rows, 2)
		s.await(quietBound, "freed values", func() string {
			if freed := min(s.metric(1, "purge_freed_bytes_total"), s.metric(2, "purge_freed_bytes_total")); freed < rows*size {
				return fmt.Sprint(freed, " bytes are freed")
			}
			return ""
		})
		s.allOn()
		if got := s.must(consistency.All, "SELECT p FROM check.e"); fmt.Sprint(got) != fmt.Sprint([]int{rows}) {
			s.t.Errorf("the live rows are %v", got)
		}
		if why := s.unequal(s.t.Context(), []string{"e"}); why != "" {
			s.t.Error(why)
		}
	})
}
