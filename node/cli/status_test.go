package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
)

func TestStatusWarnsOfOneReplica(t *testing.T) {
	for nodes := 1; nodes <= 2; nodes++ {
		db := nodetest.Start(t, nodetest.Nodes(nodes))
		db.Exec(`CREATE KEYSPACE lone WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
			CREATE KEYSPACE pair WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}`)
		for flag, warning := range map[string]string{"": "replication factor of 1: lone. ", "--json": `"unreplicated_keyspaces"`} {
			got, status := runCaptured(t, "status --host "+strings.TrimPrefix(db.URL(), "http://")+" "+flag)
			if status != 0 || strings.Contains(got, warning) != (nodes > 1) || strings.Contains(got, "pair") {
				t.Errorf("%d nodes: got status %d and %s", nodes, status, got)
			}
		}
	}
}

func TestStartNamesTheOpenPorts(t *testing.T) {
	c := config.Default()
	c.S3Port = 9000
	if got := fmt.Sprint(openPorts(c)); got != "[cql 9042 http 8181 s3 9000 storage 7000 gossip 7001]" {
		t.Error(got)
	}
	for _, key := range config.Keys() {
		if strings.HasSuffix(key.Name, "_port") || strings.HasSuffix(key.Name, "_port_ssl") {
			set, _ := config.Load("", nil, map[string]string{key.Name: "12345"})
			if set == nil || !strings.Contains(fmt.Sprint(openPorts(set)), "12345") {
				t.Errorf("%s is not named", key.Name)
			}
		}
	}
}
