package demo

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/node/nodetest"
)

func TestBanner(t *testing.T) {
	d := &demo{Options: Options{Nodes: 3}}
	d.cluster = localcluster.New(localcluster.Options{Dir: t.TempDir(), Prefix: "127.45.9"}, d.Nodes) // never started
	banner := d.banner()
	for _, want := range []string{d.cluster.Nodes[0].URL("/"), sampleLookup, sampleJoin} {
		if !strings.Contains(banner, want) {
			t.Errorf("the banner lacks %s", want)
		}
	}
	for line := range strings.SplitSeq(banner, "\n") {
		if len(line) > 80 {
			t.Errorf("too wide: %s", line)
		}
	}

	script := "CREATE KEYSPACE nyc WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; USE nyc;"
	for _, s := range datasets {
		script += s.ddl + ";"
	}
	nodetest.Start(t).Exec(script + sampleLookup + sampleJoin)
}
