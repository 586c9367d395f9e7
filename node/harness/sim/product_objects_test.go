package sim

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// insistOnS3 repeats a request until it succeeds, and returns the response.
func (r *productRun) insistOnS3(via int, route, body string) (answer s3Answer) {
	r.await("unavailable", retryBound, func() string {
		answer = r.w.askS3(via, route, strings.NewReader(body), len(body))
		r.w.history.say("S3 via %d: %s: %d %.200s", via, route, answer.status, answer.body)
		switch {
		case answer.status == 0 || answer.status == http.StatusServiceUnavailable:
			return route + ": " + answer.body
		case answer.status >= http.StatusBadRequest:
			r.failf("refused", "%s: %s", route, answer.body)
		}
		return ""
	})
	return answer
}

// objects fills a bucket in the cluster as the script has left it, and reads it back through other nodes, after a restart,
// a restore or a RENAME. Whatever names the bucket's main table has to include the chunks.
func (r *productRun) objects(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	via, bucket := r.coordinator(s), "b-1"
	want := map[string]string{"small": objectContent(1, 50), "large": objectContent(2, 2000), "parts": objectContent(3, 700)}
	r.insistOnS3(via, "PUT /b-1", "")
	for _, key := range []string{"small", "large", "deleted"} {
		r.insistOnS3(via, "PUT /b-1/"+key, objectContent(4, 600))
		r.insistOnS3(via, "PUT /b-1/"+key, want[key])
	}
	r.insistOnS3(via, "PUT /b-1?lifecycle", expiryRules)
	r.insistOnS3(via, "PUT /b-1?cors", "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>"+
		"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>")
	r.admin(via, "POST /v1/flush") // so that this node has chunks in blob files
	r.insistOnS3(via, "DELETE /b-1/deleted", "")
	upload := "/b-1/parts?uploadId=" + between(r.insistOnS3(via, "POST /b-1/parts?uploads", "").body, "<UploadId>", "<")
	r.insistOnS3(via, "POST "+upload, completion(r.insistOnS3(via, "PUT "+upload+"&partNumber=1", want["parts"]).etag))
	switch then := s.text("then"); then {
	case "restart":
		r.reboot(via)
	case "restore", "rename":
		bucket = r.restoreBucket(via, then == "rename")
	case "alter":
		r.ddl(model.Accept, chooseSQL+"ALTER TABLE s3.b_1 RENAME TO b_2")
		bucket = "b-2"
	}
	r.awaitContact()
	for _, key := range []string{"small", "large", "parts"} {
		if got := r.insistOnS3(r.usable()[r.next()%len(r.usable())], "GET /"+bucket+"/"+key, ""); got.body != want[key] {
			r.failf("wrong rows", "the object %s is %.100q", key, got.body)
		}
	}
	if got := r.insistOnS3(via, "GET /"+bucket+"?list-type=2", "").body; between(got, "<KeyCount>", "<") != "3" {
		r.failf("wrong rows", "the listing is %s", got)
	}
	for rules, text := range map[string]string{"cors": "<AllowedOrigin>*", "lifecycle": "<Prefix>tmp/"} {
		if got := r.insistOnS3(via, "GET /"+bucket+"?"+rules, "").body; !strings.Contains(got, text) {
			r.failf("wrong schema", "the bucket's rules are %s", got)
		}
	}
	table := "s3/" + strings.ReplaceAll(bucket, "-", "_")
	if got := r.insistOnHTTP(via, "GET /v1/check-bucket/"+table, nil); !strings.Contains(got, `"objects":3,"bytes":2750,"damaged":0,"ended":true`) {
		r.failf("wrong rows", "the check of the bucket gave %s", got)
	}
	return r.ddl(model.Accept, "DROP KEYSPACE s3")
}

// restoreBucket backs up the bucket b-1, drops it, and restores it. It returns the bucket's name.
func (r *productRun) restoreBucket(via int, rename bool) string {
	destination := filepath.Join(r.folder, fmt.Sprint("objects-", r.next()))
	_, err := r.command("backup", "--no-encryption", "--host", ip(via), destination, "s3.b_1")
	r.judge(model.Accept, "the backup of a bucket", err)
	r.ddl(model.Accept, "DROP TABLE s3.b_1")
	args, bucket := []string{"--temp-dir", r.folder, "--host", ip(via)}, "b-1"
	if rename {
		args, bucket = append(args, "--as", "s3.b_2"), "b-2"
	}
	_, err = r.command("restore", append(args, destination, "s3.b_1")...)
	r.judge(model.Accept, "the restore of a bucket", err)
	return bucket
}
