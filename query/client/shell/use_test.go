package shell

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestUseInsideADatabase(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Execute: "CREATE KEYSPACE ks; CREATE DATABASE shop; CREATE DATABASE other"})
	const where = "; SELECT current_database() || '.' || current_schema() AS place"
	for _, c := range []struct {
		script, want string
		code         int
	}{
		{"USE ks", "nodedb.ks", ExitDone},
		{"USE ks; USE shop", "shop.public", ExitDone},
		{`USE ks; \c nodedb; USE shop`, "nodedb.shop", ExitDone},
		{"USE ks; USE other", "other.public", ExitDone},
		{"USE ks; USE ks", "nodedb.ks", ExitDone},
		{"USE missing", "shop.public", ExitFailed},
		{"BEGIN; USE ks; COMMIT; USE public", "shop.public", ExitDone},
		{"USE ks; CREATE SCHEMA IF NOT EXISTS ks", "shop.ks", ExitDone},
		{"CREATE SCHEMA shop; USE shop", "shop.public", ExitDone},
	} {
		var stdout, stderr strings.Builder
		code := Run(t.Context(), Options{
			Hosts: db.Hosts(), Database: "shop", Execute: c.script + where, Format: "csv", Stdout: &stdout, Stderr: &stderr,
			ContinueOnError: true,
		})
		if code != c.code || stdout.String() != "place\r\n"+c.want+"\r\n" {
			t.Errorf("%s: exit %d, stdout %q, stderr %q", c.script, code, &stdout, &stderr)
		}
	}
}
