package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestASnapshotResumesAmongKeysOfOneToken resumes from each position of a snapshot, in and between three spans.
func TestASnapshotResumesAmongKeysOfOneToken(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows, prefix = 60, "https://example.org/"
	tellTopology(t, "dc1 dc1 dc1", 0, "'dc1': 1", func(s topologyStory) {
		s.play(`
			CREATE TABLE check.o (k text PRIMARY KEY, v text) WITH ordered = true AND cdc = {'enabled': true, 'streams': 1}
			SELECT * FROM check.o AS OF SYSTEM TIME '-1s' !! Ordered tables cannot keep one
			ALTER TABLE check.o SPLIT AT VALUES ('` + prefix + `20'), ('` + prefix + `45')`)
		time.Sleep(aMove)
		for i := range rows {
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.o (k, v) VALUES ('%s%02d/', '%s')", prefix, i, strings.Repeat("v", 70_000)))
		}
		time.Sleep(time.Minute)
		read := func(from string) (keys []string, delivered map[string]int) {
			status, body := s.get(ip(2), "/v1/changes/check.o?to=now&progress=true&from="+from)
			if status != 200 || !strings.Contains(body, `"end":true`) {
				t.Fatalf("from %s: status %d and %.300s", from, status, body)
			}
			delivered = map[string]int{}
			for text := range strings.Lines(body) {
				var line struct {
					Op, Position string
					Key          struct{ K string }
				}
				if s.ok(json.Unmarshal([]byte(text), &line)); line.Op != "" {
					keys = append(keys, line.Key.K)
				} else if strings.HasPrefix(line.Position, "0-") {
					delivered[line.Position] = len(keys)
				}
			}
			return keys, delivered
		}
		all, positions := read("snapshot")
		if len(all) != rows || len(positions) < 4 {
			t.Fatalf("the snapshot has %d rows and %d positions", len(all), len(positions))
		}
		for position, delivered := range positions {
			if got, _ := read(position); !slices.Equal(got, all[max(delivered-1, 0):]) {
				t.Errorf("after %d rows it resumes with %d rows; want only the last one repeated", delivered, len(got))
			}
		}
	})
}
