package sim

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// eventsOfStatement returns the events that the consumers of check.e get: that of both streams, and that of each.
func (s story) eventsOfStatement(statement string) (events []changefeed.Event) {
	s.t.Helper()
	time.Sleep(time.Second) // the nodes' simulated clocks differ
	from := strings.Trim(moment(), "'")
	s.play(statement)
	time.Sleep(time.Second)
	for _, streams := range []string{"", "&stream=0", "&stream=1"} {
		_, body := s.get(ip(1), "/v1/changes/check.e?to=now&from="+from+streams)
		for line := range strings.Lines(body) {
			var e changefeed.Event
			if err := json.Unmarshal([]byte(line), &e); err != nil {
				s.t.Fatal(body, err)
			}
			if e.Op != "" {
				events = append(events, e)
			}
		}
	}
	if len(events) < 2 {
		s.t.Fatalf("%s has the events %+v", statement, events)
	}
	return events
}

func TestUndoByTheEventsOfAChange(t *testing.T) {
	testscale.Require(t, testscale.CI)
	dryRun := func(name string) undo.UndoRequest { return undo.UndoRequest{Changes: []string{name}, DryRun: true} }
	for _, whole := range []bool{true, false} {
		tell(t, 3, 1<<20, func(s story) {
			want := func(events []changefeed.Event, rows ...string) {
				for _, e := range events {
					s.wantUndo("check.e", dryRun(e.Position), rows...)
					s.wantUndo("check.e", dryRun(e.Source.TxID), rows...)
				}
			}
			s.play(fmt.Sprintf(`CREATE TABLE check.e (p int PRIMARY KEY, v int) WITH history = '1h' AND `+
				`cdc = {'enabled': true, 'whole_rows': %t, 'streams': 2, 'ttl': 60}
				UPDATE check.e SET v = 1 WHERE p IN (1, 2, 3)`, whole))
			want(s.eventsOfStatement("DELETE FROM check.e WHERE p = 2"), "restore {p:2} {v:1}")
			truncated := s.eventsOfStatement("TRUNCATE check.e")
			want(s.eventsOfStatement("INSERT INTO check.e (p, v) VALUES (4, 2)"), "delete {p:4} {v:2}")
			want(truncated, "restore {p:1} {v:1}", "restore {p:3} {v:1}")
			truncated = s.eventsOfStatement("TRUNCATE check.e")
			want(truncated, "restore {p:4} {v:2}")

			if whole {
				for range 15 { // then the log no longer has the marker
					time.Sleep(20 * time.Second)
					s.play("UPDATE check.e SET v = 3 WHERE p IN (1, 3)")
				}
				s.wantUndoError("check.e", dryRun(truncated[0].Position), "source.txId")
			}
			s.undo("check.e", undo.UndoRequest{Changes: []string{truncated[0].Source.TxID}})
			s.play("SELECT v FROM check.e WHERE p = 4 => 2")
		})
	}
}
