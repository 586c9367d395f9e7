package bundle

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
)

// marker is in every value that a bundle must not contain.
const marker = "zqxmarker"

// unpack writes a bundle and returns its files, with the profiles as text. It fails the test if a file has the marker,
// or one of some further secrets.
func unpack(t *testing.T, n remote.Node, secrets ...string) (Manifest, map[string]string) {
	t.Helper()
	var out bytes.Buffer
	manifest, err := Write(t.Context(), &out, n, Options{Profile: time.Millisecond, Timeout: time.Minute})
	must(t, err)
	archive, err := zip.NewReader(bytes.NewReader(out.Bytes()), int64(out.Len()))
	must(t, err)
	secrets = append(secrets, marker, hex.EncodeToString([]byte(marker)))
	files := map[string]string{}
	for _, f := range archive.File {
		r, err := f.Open()
		must(t, err)
		content, err := io.ReadAll(r)
		must(t, err)
		text := string(content)
		if strings.HasSuffix(f.Name, ".pprof") {
			p, err := profile.ParseData(content)
			must(t, err)
			text = p.String()
		}
		files[f.Name] = text
		for _, secret := range secrets {
			if i := strings.Index(text, secret); i >= 0 {
				t.Errorf("%s has %s", f.Name, text[max(0, i-60):i+len(secret)])
			}
		}
	}
	return manifest, files
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeCluster has the responses of nodes by HOST/PATH or /PATH. In a response, $ stands for the marker.
type fakeCluster map[string]string

func (f fakeCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch response := cmp.Or(f[r.URL.Hostname()+r.URL.Path], f[r.URL.Hostname()], f[r.URL.Path]); {
	case response == "hang":
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	case response == "down":
		return nil, io.EOF
	case strings.HasPrefix(response, `{"detail"`):
		w.WriteHeader(http.StatusServiceUnavailable)
		fallthrough
	case response != "":
		w.Body.WriteString(strings.ReplaceAll(response, "$", marker))
	case strings.HasPrefix(r.URL.Path, "/v1/profile/"):
		pprof.Do(r.Context(), pprof.Labels("role", marker), func(context.Context) {
			_ = pprof.Lookup("goroutine").WriteTo(w, 0)
		})
	case r.URL.Path != "/metrics":
		w.Body.WriteString(strings.ReplaceAll(`{"new": "$", "list": [["$"], 1], "by_key": {"$": 1}}`, "$", marker))
	}
	return w.Result(), nil
}

func (f fakeCluster) node() remote.Node {
	return remote.New("a", 1, credentials.Me{}, &http.Client{Transport: f})
}

// This test has the errors that a healthy cluster does not report, and text that a later release may add.
func TestOnlyListedTextIsKept(t *testing.T) {
	_, files := unpack(t, fakeCluster{
		"/v1/ring":        `{"nodes": [{"address": "a"}], "losses": [{"spans": "$"}]}`,
		"/v1/jobs":        `{"jobs": [{"name": "repair", "runs": 9007199254740993, "last_error": "$"}]}`,
		"/v1/repair":      `{"unheard": ["$"], "ranges": [{"problem": "$", "range_start": "$", "range_end": "$"}]}`,
		"/v1/tables":      `{"held_by": ["$"], "tables": [{"waits_for": "$", "ranges": [{"waits_for": "$"}]}]}`,
		"/v1/tablespaces": `{"tablespaces": [{"error": "$", "directory": "$"}]}`,
		"/v1/history":     `{"nodes": [{"error": "$"}], "events": [{"kind": "new", "subject": "$", "detail": "$"}]}`,
		"/v1/settings":    `{"data": "$", "settings": [{"name": "new", "value": "$"}]}`,
		"/v1/node/tables": `{"tables": [{"top_partitions": {"by_bytes": [{"key": "$"}]}}]}`,
		"/v1/usage":       `{"owners": [{"class": "bulk", "owner": "$"}, {"class": "maintenance", "owner": "repair"}]}`,
		"/v1/schema":      `{"detail": "$"}`,
		"/v1/node":        `$`,
		"/readyz":         `{"detail": "not ready"}`,
		"/metrics":        "m{role=\"$\",table=\"t\"} 1\nm{role=\"$2\",table=\"t\"} 2\n",
		"/v1/doctor": `{"findings": [{"check": "down", "problem": "is down"}, {"check": "new", "problem": "$", "fix": "$"},
			{"check": "move", "problem": "$"}, {"check": "damage", "problem": "$"}, {"check": "rebuild", "problem": "$"},
			{"check": "restore", "problem": "$"}, {"check": "tablespace-move", "problem": "$"}]}`,
	}.node())
	expect(t, files, map[string]string{
		"node-a/jobs.json": "9007199254740993", "node-a/health.json": "not ready", "cluster/doctor.json": "is down",
		"node-a/metrics.txt": `m{role="omitted-2",table="t"} 2`, "manifest.json": "responded with 503",
		"node-a/usage.json": "repair",
	})
}

func expect(t *testing.T, files, want map[string]string) {
	t.Helper()
	for name, text := range want {
		if !strings.Contains(files[name], text) {
			t.Errorf("%s lacks %s: %.500s", name, text, files[name])
		}
	}
}

func TestNodesThatAreDownOrHangAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fakeCluster{
			"/v1/ring": `{"self": "1", "nodes": [{"address": "a"}, {"address": "b"}, {"address": "c"}, {"address": "d"}]}`,
			"b":        "down", "c": "hang", "d/metrics": "hang", "d/v1/jobs": "hang",
		}
		check := func(present string, missing ...string) {
			start := time.Now()
			manifest, files := unpack(t, cluster.node())
			same := slices.EqualFunc(manifest.Missing, missing, func(m Missing, path string) bool { return m.Path == path })
			if !same || files[present] == "" || time.Since(start) != time.Minute {
				t.Errorf("after %v, the bundle has %v, and lacks %v", time.Since(start), manifest.Files, manifest.Missing)
			}
		}
		check("node-d/cpu.pprof", "node-b/", "node-c/", "node-d/jobs.json", "node-d/metrics.txt")
		cluster["/v1/ring"] = "hang"
		check("node-a/goroutine.pprof", "cluster/status.json", "node-*/")
	})
}
