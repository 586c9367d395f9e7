package node_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func TestFilesArePrivateAlsoThoseOfEarlierReleases(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no modes")
	}
	r, root := rights{T: t}, t.TempDir()
	data, cold, audit := filepath.Join(root, "data"), filepath.Join(root, "cold"), filepath.Join(root, "audit")
	r.must(os.Mkdir(cold, 0o700))
	r.must(os.WriteFile(filepath.Join(cold, "foreign"), nil, 0o600))
	each := func(visit func(path string, info fs.FileInfo) error) {
		r.must(filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err != nil || path == root {
				return err
			}
			return visit(path, info)
		}))
	}
	for start := range 2 {
		c := config.Default()
		c.Listen, c.Data, c.Tablespaces, c.AuditLog = loopback.Or("127.72.20.1"), data, []string{"cold=" + cold}, audit
		c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 0, 0
		n, err := node.Start(t.Context(), node.Options{
			Config: c, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
		})
		r.must(err)
		r.must(n.Close(context.Background()))
		each(func(path string, info fs.FileInfo) error {
			foreign := start == 1 && (path == cold || info.Name() == "foreign") // The directory may be /tmp.
			if open := info.Mode()&0o007 != 0; open != foreign && (info.IsDir() || info.Size() > 0 || foreign) {
				t.Errorf("after start %d, %s has the mode %v", start, path, info.Mode())
			}
			return os.Chmod(path, info.Mode()|0o055)
		})
	}
}

func TestPagingStatesHideMaskedKeys(t *testing.T) {
	r := newRights(t, "127.72.21.1")
	r.run("CREATE TABLE ks.cards (number text MASKED WITH DEFAULT PRIMARY KEY, n int)")
	for n := range 3 {
		r.run(fmt.Sprintf("INSERT INTO ks.cards (number, n) VALUES ('secret%d', %[1]d)", n))
	}
	ann := r.ann("SELECT ON KEYSPACE ks")
	page := func(c *wire.Client, statement string, state []byte) (next []byte, rows int, err error) {
		res, err := c.Query(t.Context(), statement, &wire.Params{Consistency: 1, PageSize: 1, PageState: state})
		if err != nil {
			return nil, 0, err
		}
		return res.PageState, int(res.RowCount), nil
	}
	const cql = "SELECT * FROM ks.cards"
	for _, statement := range []string{cql, "SELECT c.n FROM ks.cards c ORDER BY c.n"} {
		all := 0
		for state := []byte{}; state != nil; {
			next, rows, err := page(ann, statement, state)
			r.must(err)
			if state, all = next, all+rows; strings.Contains(string(next), "secret") {
				t.Errorf("%s: the paging state is %q", statement, next)
			}
		}
		if all != 3 {
			t.Errorf("%s: the pages have %d rows", statement, all)
		}
	}
	_, answer := r.post("/v1/query", strings.NewReader(`{"cql": "SELECT * FROM ks.cards", "page_size": 1}`))
	var web struct {
		State string `json:"page_state"`
	}
	r.must(json.Unmarshal([]byte(answer), &web))
	sealed, err := base64.RawURLEncoding.DecodeString(web.State)
	r.must(err)
	if _, rows, err := page(ann, cql, sealed); err != nil || rows != 1 || strings.Contains(string(sealed), "secret") {
		t.Fatalf("the paging state %q of HTTP gives %d rows: %v", sealed, rows, err)
	}
	plain, _, err := page(r.admin, cql, nil)
	r.must(err)
	other, _, err := page(ann, "SELECT * FROM ks.masked", nil)
	r.must(err)
	for what, state := range map[string][]byte{"plain": plain, "another table's": other, "cut": sealed[:len(sealed)-1], "short": {'X'}} {
		if _, _, err := page(ann, cql, state); !strings.Contains(fmt.Sprint(err), "Invalid value for the paging state") {
			t.Errorf("a %s paging state: %v", what, err)
		}
	}
}

func TestGeneratedColumnInheritsAMask(t *testing.T) {
	const address = "127.72.22.1"
	run := securedDatabase(t, address)
	run("CREATE TABLE d.t (k int PRIMARY KEY, mail text, copy text GENERATED ALWAYS AS (lower(mail)) STORED)",
		"INSERT INTO d.t (k, mail) VALUES (1, 'Secret')", "GRANT SELECT ON d.t TO ann")
	for _, step := range []struct{ change, column, want string }{
		{"ALTER mail MASKED WITH DEFAULT", "copy", "[null]"},
		{"ALTER copy DROP MASKED", "copy", "[null]"},
		{"ALTER copy MASKED WITH mask_inner(1, 0)", "copy", `["s*****"]`},
		{"ALTER copy DROP MASKED", "copy", "[null]"},
		{"ALTER mail DROP MASKED", "copy", `["secret"]`},
		{"ALTER mail MASKED WITH DEFAULT", "copy", "[null]"},
		{"ADD later text GENERATED ALWAYS AS (upper(mail)) STORED", "later", "[null]"},
		{"ALTER COLUMN later DROP EXPRESSION", "later", "[null]"},
	} {
		run("ALTER TABLE d.t " + step.change)
		for _, language := range []string{"auto", "sql"} {
			_, got := askAs(t, "ann", "ann", "POST", at(address, httpPort)+"/v1/query",
				fmt.Sprintf(`{"language": %q, "cql": "SELECT %s FROM d.t"}`, language, step.column))
			if want := strings.Trim(step.want, "[]"); !strings.Contains(got, `":`+want+"}") && !strings.Contains(got, step.want) {
				t.Errorf("after %s, %s shows %s, want %s", step.change, language, got, want)
			}
		}
	}
	if got := run("SELECT copy FROM d.t"); !strings.Contains(got, "secret") {
		t.Errorf("a superuser sees %s", got)
	}
}

func TestOnlySuperusersReadWhatWasLoggedForRecovery(t *testing.T) {
	r := newRights(t, "127.72.23.1")
	r.run("CREATE KEYSPACE logged WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"ALTER KEYSPACE logged WITH point_in_time_recovery = true", "CREATE TABLE logged.t (k int PRIMARY KEY, v text)",
		"INSERT INTO logged.t (k, v) VALUES (1, 'erased')", "DELETE FROM logged.t WHERE k = 1")
	ann := r.ann("SELECT ON logged.t")
	const cdc = "SELECT v FROM logged.t_scylla_cdc_log"
	feed := func(from string) string {
		_, answer := askAs(t, "ann", "ann", "GET", at(r.address, httpPort)+"/v1/changes/logged.t?to=now&from="+from, "")
		return answer
	}
	for _, got := range []string{feed("earliest"), r.text(ann, cdc)} {
		if !strings.Contains(got, "Only superusers") {
			t.Errorf("the log of recovery shows %s", got)
		}
	}
	erased := time.Now().UTC().Format(time.RFC3339Nano)
	r.run("ALTER TABLE logged.t WITH cdc = true", "INSERT INTO logged.t (k, v) VALUES (2, 'later')")
	for _, got := range []string{feed("earliest"), r.text(ann, cdc)} {
		if strings.Contains(got, "erased") || !strings.Contains(got, "later") {
			t.Errorf("with cdc, the log shows %s", got)
		}
	}
	if got := feed(erased); !strings.Contains(got, "served only point-in-time recovery") {
		t.Errorf("a feed from before cdc has %s", got)
	}
	r.want(r.admin, cdc, "erased")
}

func TestLogoutEndsItsTokenAndNoOther(t *testing.T) {
	r := newRights(t, "127.72.24.1")
	r.run(r.recreate()...)
	var tokens [2]struct{ Token string }
	for i := range tokens {
		_, answer := r.post("/v1/token", nil)
		r.must(json.Unmarshal([]byte(answer), &tokens[i]))
	}
	want := func(method, path string, token, status int) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+at(r.address, httpPort)+path, nil)
		r.must(err)
		request.Header.Set("Authorization", "Bearer "+tokens[token].Token)
		response, err := http.DefaultClient.Do(request)
		r.must(err)
		answer, err := io.ReadAll(response.Body)
		r.must(errors.Join(err, response.Body.Close()))
		if response.StatusCode != status {
			t.Errorf("%s %s with token %d: %s %s, want %d", method, path, token, response.Status, answer, status)
		}
	}
	want(http.MethodGet, "/v1/schema", 0, http.StatusOK)
	want(http.MethodPost, "/v1/logout", 0, http.StatusOK)
	want(http.MethodGet, "/v1/schema", 0, http.StatusUnauthorized)
	want(http.MethodPost, "/v1/logout", 0, http.StatusUnauthorized)
	want(http.MethodGet, "/v1/schema", 1, http.StatusOK)
}
