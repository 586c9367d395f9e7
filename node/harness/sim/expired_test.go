package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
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

// expireHalf writes ten large rows to check.e, of which the odd ones expire, and waits until all nodes have freed those.
func (s story) expireHalf() {
	for p := range 10 {
		s.must(consistency.All, fmt.Sprintf("INSERT INTO check.e (p, n, v) VALUES (%d, %[1]d, '%s') USING TTL %d",
			p, strings.Repeat("v", 1000), p%2*5))
	}
	s.awaitFreed(5000)
	s.play("SELECT p FROM check.e => 0, 2, 4, 6, 8")
}

func (s story) awaitFreed(bytes int) {
	s.await(5*time.Minute, "freed values", func() string {
		for machine := 1; machine <= len(s.machines); machine++ {
			if freed := s.metric(machine, "purge_freed_bytes_total"); freed < bytes {
				return fmt.Sprint(freed, " bytes are freed")
			}
		}
		return ""
	})
}

const expiringTable = "CREATE TABLE check.e (p int PRIMARY KEY, n int, v text)"

func TestIndexedTablesFreeExpiredValues(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct{ schema, from string }{
		"local":  {"\nCREATE INDEX ON check.e (n)", "e"},
		"global": {"\nCREATE INDEX ON check.e (n) USING 'global'", "e"},
		"unique": {" WITH transactional_mode = 'full'\nCREATE UNIQUE INDEX ON check.e (n)", "e"},
		"view": {"\nCREATE MATERIALIZED VIEW check.by_n AS SELECT * FROM check.e " +
			"WHERE p IS NOT NULL AND n IS NOT NULL PRIMARY KEY (n, p)", "by_n"},
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, 3, 1<<20, func(s story) {
				s.play(expiringTable + c.schema)
				s.expireHalf()
				s.play(fmt.Sprintf(`
					SELECT p FROM check.%s WHERE n = 2 => 2
					SELECT p FROM check.%[1]s WHERE n = 3 =>
					INSERT INTO check.e (p, n) VALUES (1, 3)
					INSERT INTO check.e (p, n) VALUES (5, 5)
					SELECT p FROM check.%[1]s WHERE n = 3 => 1
					SELECT p FROM check.%[1]s WHERE n = 5 => 5`, c.from))
			})
		})
	}
}

func TestHistoryKeepsExpiredValuesForItsRetention(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(expiringTable + " WITH history = '1m' AND cdc = {'enabled': true, 'streams': 1}")
		begun := time.Now()
		// This row is in the history's copy when it expires.
		s.play("INSERT INTO check.e (p, v) VALUES (-1, '" + strings.Repeat("v", 100_000) + "') USING TTL 200")
		time.Sleep(time.Until(begun.Add(230 * time.Second)))
		s.awaitFreed(100_000)
		s.play(`
			SELECT count(v) FROM check.e => 0
			SELECT count(v) FROM check.e AS OF SYSTEM TIME '-45s' => 1
			SELECT count(v) FROM check.e FOR SYSTEM_TIME BETWEEN '-45s' AND '-1s' => 1`)
		s.awaitFreed(200_000)
	})
}

func TestHintsAndStaticColumnsLoseExpiredValues(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<30, func(s story) {
		const writes, size = 10, 1 << 20 // two values each, which fill a segment of hints
		s.play("CREATE TABLE check.e (p int, c int, s text STATIC, v text, PRIMARY KEY (p, c))")
		// At a lower level the kill could leave a hint whose replay begins, and such a segment is not rewritten.
		s.must(consistency.All, "INSERT INTO check.e (p, c, s, v) VALUES (1, 0, 'older', 'older')")
		s.kill(3)
		for p := range writes {
			s.play(fmt.Sprintf("INSERT INTO check.e (p, c, s, v) VALUES (%d, 0, '%s', '%[2]s') USING TTL %d",
				p, strings.Repeat("v", size), min(p, 1)*3))
		}
		time.Sleep(15 * time.Second)
		for metric, least := range map[string]int{"hints": writes * size, "purge": 2 * (writes - 1) * size} {
			if freed := s.metric(1, metric+"_freed_bytes_total"); freed < least {
				s.t.Errorf("%s: %d bytes are freed", metric, freed)
			}
		}
		s.allOn()
		s.await(quietBound, "equal replicas", func() string { return s.unequal(s.t.Context(), []string{"e"}) })
		s.want("SELECT p FROM check.e", "0")
	})
}
