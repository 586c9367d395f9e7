package demo

import (
	"net"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func TestPostgresPortGivesWayToAnotherServer(t *testing.T) {
	if loopback.Or("127.68.9.1") != "127.68.9.1" {
		t.Skip("needs more loopback addresses than 127.0.0.1")
	}
	d := &demo{Options: Options{Nodes: 2}}
	d.cluster = localcluster.New(localcluster.Options{Dir: t.TempDir(), Prefix: "127.68.9"}, d.Nodes) // never started
	other, err := net.Listen("tcp", "127.68.9.2:5432")
	if err != nil {
		t.Skip(err)
	}
	defer func() { _ = other.Close() }()
	d.openPostgresPort()
	if want := "psql -h 127.68.9.1 -p 15432 -d nyc"; !strings.Contains(d.banner(), want) {
		t.Errorf("the banner lacks %s:\n%s", want, d.banner())
	}
}
