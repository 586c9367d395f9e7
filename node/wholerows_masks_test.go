package node_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestWholeRowsFollowMasks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startSecuredS3(t, "127.72.2.1")
	s.run("CREATE TABLE s3.t (k text PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'whole_rows': true}",
		"INSERT INTO s3.t (k, v) VALUES ('key', 'secret')", "GRANT SELECT ON s3.t TO owner")
	web, login, position := &s3Client{t: t, host: at(s.address, httpPort)}, "Authorization: "+basic("owner", "owner"), "snapshot"
	want := func(after string) {
		t.Helper()
		body := web.want("200", "GET /v1/changes/s3.t?to=now&from="+position, "", login).body
		var last struct{ Position string }
		if err := json.Unmarshal([]byte(body[strings.LastIndex(body, `{"resolved"`):]), &last); err != nil || !strings.Contains(body, after) {
			t.Errorf("the feed lacks %s: %s", after, body)
		}
		position = last.Position
	}
	want(`"after":{"k":"key","v":"secret"}`)
	s.run("ALTER TABLE s3.t ALTER v MASKED WITH DEFAULT")
	want(`"after":{"k":"key","v":"****"}`)
	s.run("ALTER TABLE s3.t ALTER k MASKED WITH DEFAULT")
	web.want("403", "GET /v1/changes/s3.t?to=now&from="+position, "", login)
}
