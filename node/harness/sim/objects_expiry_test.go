package sim

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const expiryRules = `<LifecycleConfiguration>
	<Rule><ID>logs</ID><Status>Enabled</Status><Filter><Prefix>logs/</Prefix></Filter><Expiration><Date>1999-01-01T00:00:00Z</Date></Expiration></Rule>
	<Rule><ID>tmp</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>1</Days></Expiration></Rule>
	<Rule><ID>off</ID><Status>Disabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule>
</LifecycleConfiguration>`

func (s story) mustS3(route, body string) string {
	s.t.Helper()
	answer := s.askS3(1, route, strings.NewReader(body), len(body))
	if answer.status != http.StatusOK && answer.status != http.StatusNoContent {
		s.t.Fatalf("%s: %d %s", route, answer.status, answer.body)
	}
	return answer.body
}

func (s story) wantObjects(table string, keys ...string) {
	s.t.Helper()
	time.Sleep(time.Minute)
	got := s.must(consistency.All, "SELECT key FROM s3."+table+" WHERE kind = 'object' ALLOW FILTERING")
	for i := range got {
		got[i] = strings.Trim(got[i], "'")
	}
	if slices.Sort(got); !slices.Equal(got, keys) {
		s.t.Errorf("s3.%s has %q, want %q", table, got, keys)
	}
}

func TestExpiryMeetsARestoreAndAnUpload(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellObjects(t, func(s story) {
		for _, key := range []string{"kept", "logs/a", "tmp/a"} {
			s.mustS3("PUT /b-1/"+key, objectContent(1, 600))
		}
		upload := "/b-1/tmp/parts?uploadId=" + between(s.mustS3("POST /b-1/tmp/parts?uploads", ""), "<UploadId>", "<")
		s.play("ALTER TABLE s3.b_1 WITH comment = '" + schema.RestoringComment + "a backup'")
		s.mustS3("PUT /b-1?lifecycle", expiryRules)
		s.wantObjects("b_1", "kept", "logs/a", "tmp/a")
		backup := t.TempDir()
		s.mustOperate("backup", "--no-encryption", backup, "s3.b_1")
		s.play("ALTER TABLE s3.b_1 WITH comment = ''")
		s.wantObjects("b_1", "kept", "tmp/a")
		s.mustS3("DELETE /b-1?lifecycle", "")
		s.play("ALTER TABLE s3.b_1 WITH history = '1h'")
		s.mustS3("PUT /b-1/logs/b", "small")
		time.Sleep(time.Second)
		from := time.Now().UTC().Format(time.RFC3339Nano)
		s.mustS3("PUT /b-1?lifecycle", expiryRules)
		s.wantObjects("b_1", "kept", "tmp/a")
		undo := map[string]any{"from": from, "deletions": true}
		if body := s.request(s.ports.dial, 1, "POST /v1/undo/s3.b_1", undo, "").body; !strings.Contains(body, "disable that rule first") {
			t.Errorf("the undo of an expiry answers %s", body)
		}

		out, err := s.operate("restore", "--temp-dir", t.TempDir(), "--as", "s3.b_2", backup, "s3.b_1")
		if !strings.Contains(out, "are disabled") || err == nil || !strings.Contains(err.Error(), "an unfinished restore") {
			t.Errorf("the restore says %s, %v", out, err)
		}
		s.play("ALTER TABLE s3.b_2 WITH comment = ''")
		s.wantObjects("b_2", "kept", "logs/a", "tmp/a")
		if rules := s.mustS3("GET /b-2?lifecycle", ""); strings.Count(rules, "Disabled") != 3 {
			t.Errorf("the restored rules are %s", rules)
		}

		part := s.askS3(1, "PUT "+upload+"&partNumber=1", strings.NewReader("part"), 4)
		s.mustS3("POST "+upload, completion(part.etag))
		s.later(3 * 24 * time.Hour) // a clock that jumps deletes no object
		s.later(objectstore.ReaderGrace)
		s.wantObjects("b_1", "kept", "tmp/a", "tmp/parts")
		if want := 3 + 3 + 1; s.chunks() != want {
			t.Errorf("%d chunks are left, want %d", s.chunks(), want)
		}
	})
}
