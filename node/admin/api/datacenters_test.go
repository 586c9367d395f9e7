package api

import (
	"strings"
	"testing"
)

func TestStatusAndProgressExplainABlockedReturn(t *testing.T) {
	var s Status
	s.Datacenters = []DatacenterStatus{{Name: "east", Status: "standby", BlockingKeyspaces: []string{"logs", "shop"}}}
	var status, progress strings.Builder
	printNetwork(&status, &s.Network)
	said := map[string]string{}
	for range 2 {
		printProgress(&progress, &s, []string{"east"}, said)
	}
	for _, text := range []string{status.String(), progress.String()} {
		if strings.Count(text, "logs, shop") != 1 || !strings.Contains(text, "ALTER KEYSPACE") {
			t.Errorf("want the keyspaces once, with advice: %q", text)
		}
	}
}
