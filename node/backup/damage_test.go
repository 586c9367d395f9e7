package backup

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	damageRows     = 100
	damageRowBytes = 4000
)

// fault changes a node's answer to a request for a path.
type fault func(path string, answer *http.Response, body []byte) ([]byte, error)

// replicas is three nodes with the tables k.t and k.small. As an http.RoundTripper it gives them faults.
type replicas struct {
	cluster
	all    *nodetest.Cluster
	faults []fault // by node
}

func startReplicas(t *testing.T) *nodetest.Cluster {
	all := nodetest.Start(t, nodetest.Nodes(3), nodetest.Setting("num_tokens", "1"))
	all.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
		CREATE TABLE k.t (id int PRIMARY KEY, v blob); CREATE TABLE k.small (id int PRIMARY KEY)`)
	value := make([]byte, damageRowBytes)
	for i := range damageRows {
		_, _ = rand.Read(value)
		_, err := all.Nodes[0].Engine().Query(t.Context(), &query.Session{Internal: true},
			fmt.Sprintf("INSERT INTO k.t (id, v) VALUES (%d, 0x%x)", i, value),
			&query.Params{Level: consistency.All, Timestamp: query.NoTimestamp})
		must(t, err)
	}
	compactAll(t, all)
	return all
}

func compactAll(t *testing.T, all *nodetest.Cluster) {
	for _, n := range all.Nodes {
		at := remote.New(n.Endpoints().HTTP, 0, credentials.Me{}, http.DefaultClient)
		must(t, at.Call(t.Context(), http.MethodPost, "/v1/compact", nil, nil))
	}
}

func (r *replicas) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := http.DefaultTransport.RoundTrip(request)
	for i, change := range r.faults {
		if err != nil || change == nil || request.URL.Host != r.all.Nodes[i].Endpoints().HTTP {
			continue
		}
		body, err := io.ReadAll(answer.Body)
		if err = errors.Join(err, answer.Body.Close()); err == nil {
			body, err = change(request.URL.Path, answer, body)
		}
		if err != nil {
			return nil, err
		}
		answer.Body = io.NopCloser(bytes.NewReader(body))
	}
	return answer, err
}

func (r *replicas) remote() remote.Node {
	return remote.New(r.node.Endpoints().HTTP, 0, credentials.Me{}, &http.Client{Transport: r})
}

func (r *replicas) take(d Destination, o TakeOptions, faults ...fault) (Summary, error) {
	r.faults = faults
	defer func() { r.faults = nil }()
	return d.Take(r.Context(), r.remote(), o)
}

func (r *replicas) mustTake(d Destination, faults ...fault) Summary {
	r.Helper()
	s, err := r.take(d, TakeOptions{}, faults...)
	must(r.T, err)
	return s
}

// wantRestored checks that verify and restore report so many damaged files and missing things, and all rows come back.
func (r *replicas) wantRestored(d Destination, damaged, missing int) {
	r.Helper()
	o, as := ReadOptions{Tables: []string{"k.t"}}, "k.t"+strings.ToLower(rand.Text())
	verified, err := d.Verify(r.Context(), o)
	must(r.T, err)
	restored, _, err := d.Restore(r.Context(), r.remote(), RestoreOptions{ReadOptions: o, As: as})
	must(r.T, err)
	r.wantReport(verified, damaged, missing, "")
	r.wantReport(restored, damaged, missing, "")
	if !slices.Equal(r.values(as), r.values("k.t")) || restored.Written != damageRows {
		r.Errorf("the restored rows differ; %d were counted", restored.Written)
	}
	r.exec("DROP TABLE " + as)
}

func (r *replicas) wantReport(s Summary, damaged, missing int, note string) {
	r.Helper()
	if len(s.Damaged) != damaged || len(s.Missing) != missing || !strings.Contains(strings.Join(s.Notes, "\n"), note) {
		r.Errorf("damaged %q, missing %q, notes %q; want %d, %d, %q", s.Damaged, s.Missing, s.Notes, damaged, missing, note)
	}
}

func holdsRows(name string, size int) bool {
	return strings.HasSuffix(name, ".sst") && size > damageRows*damageRowBytes*2/5
}

func flipAt(percent int) func([]byte) []byte {
	return func(b []byte) []byte {
		b[len(b)*percent/100] ^= 16
		return b
	}
}

// inRows changes the SSTable of k.t.
func inRows(change func([]byte) []byte) fault {
	return func(path string, _ *http.Response, body []byte) ([]byte, error) {
		if holdsRows(path, len(body)) {
			body = change(body)
		}
		return body, nil
	}
}

// spoil changes the SSTable of k.t in a part of the newest backup, or deletes it if change is nil. With onNode, the
// backup looks as if a release that verified no blocks had copied the damage from the node.
func (r *replicas) spoil(d Destination, part int, onNode bool, change func([]byte) []byte) {
	all, err := loadAll(r.Context(), d.store)
	must(r.T, err)
	m := all[len(all)-1]
	p := &m.Nodes[part]
	o := &p.Files[slices.IndexFunc(p.Files, func(o object) bool { return holdsRows(o.Name, int(o.Bytes)) })]
	path := d.store.(destination.Folder).Path(p.nameOf(o))
	content, err := os.ReadFile(path)
	must(r.T, errors.Join(err, os.Remove(path)))
	if change != nil {
		must(r.T, os.WriteFile(path, change(content), 0o600))
	}
	if onNode {
		o.SHA256, o.Verified = checksumOf(content), false
		must(r.T, m.save(r.Context(), d.store))
	}
}

var damageCases = map[string]func(r *replicas, d Destination){
	"all nodes in different rows": func(r *replicas, d Destination) {
		for range 2 { // the second backup is incremental
			r.wantReport(r.mustTake(d, inRows(flipAt(20)), inRows(flipAt(50)), inRows(flipAt(80))), 3, 0, "lacks 1 token range")
		}
		r.wantRestored(d, 0, 0)
		r.spoil(d, 0, false, nil)
		r.wantRestored(d, 1, 1)
	},
	"the last copy from all replicas is kept": func(r *replicas, d Destination) {
		whole, partial := r.mustTake(d).ID, Summary{}
		for range 2 {
			var err error
			partial, err = r.take(d, TakeOptions{Without: []string{r.node.MetadataState().Ring.Nodes()[0].Address}})
			must(r.T, err)
		}
		must(r.T, d.Prune(r.Context(), 1, partial.ID))
		r.wantBackups(string(d.store.(destination.Folder)), whole, partial.ID)
	},
	"encrypted": func(r *replicas, d Destination) {
		key := filepath.Join(r.TempDir(), "key")
		must(r.T, os.WriteFile(key, bytes.Repeat([]byte("a"), 64), 0o600))
		d, err := d.Encrypted(key)
		must(r.T, err)
		r.wantReport(r.mustTake(d, inRows(flipAt(20)), inRows(flipAt(70))), 2, 0, "lacks 1 token range")
		r.wantRestored(d, 0, 0)
	},
	"two nodes in the same rows": func(r *replicas, d Destination) {
		o, bad := TakeOptions{UnlessSince: time.Now().Add(-time.Second)}, inRows(flipAt(50))
		s, err := r.take(d, o, bad, bad)
		must(r.T, err)
		if r.wantReport(s, 2, 1, ""); !slices.Equal(s.Tables, []string{"k.small"}) {
			r.Errorf("the backup has %q", s.Tables)
		}
		_, err = r.take(d, o, bad, bad)
		wantError(r.T, err, "could miss acknowledged writes")
		for _, note := range []string{"", "no other is taken"} {
			s, err = r.take(d, o)
			must(r.T, err)
			r.wantReport(s, 0, 0, note)
		}
		if folders, _ := os.ReadDir(d.store.(destination.Folder).Path("files")); len(folders) != 2 {
			r.Errorf("two backups have the folders %v", folders)
		}
		r.wantRestored(d, 0, 0)
	},
	"a partial backup": func(r *replicas, d Destination) {
		other := rand.Text()
		r.exec("CREATE TABLE k.other (id text PRIMARY KEY)", "INSERT INTO k.other (id) VALUES ('"+other+"')",
			"INSERT INTO k.small (id) VALUES (1)")
		defer r.exec("DROP TABLE k.other")
		compactAll(r.T, r.all) // The damaged file is then shared.
		s, err := r.take(d, TakeOptions{Tables: []string{"k.t", "k.small"}}, inRows(flipAt(20)), inRows(flipAt(70)))
		must(r.T, err)
		r.wantReport(s, 2, 0, "lacks 1 token range")
		r.wantRestored(d, 0, 0)
		s, err = r.take(d, TakeOptions{Tables: []string{"k.t"}}, inRows(flipAt(20)), inRows(flipAt(70)))
		must(r.T, err)
		r.wantReport(s, 2, 0, "lacks 1 token range")
		r.wantRestored(d, 0, 0)
		wantAbsent(r.T, string(d.store.(destination.Folder)), other)
	},
	"truncated on a node": func(r *replicas, d Destination) {
		r.wantReport(r.mustTake(d, inRows(func(b []byte) []byte { return b[:1000] })), 1, 0, "lacks 1 token range")
		r.wantRestored(d, 0, 0)
	},
	"manifest and refused snapshot": func(r *replicas, d Destination) {
		manifest := func(path string, _ *http.Response, body []byte) ([]byte, error) {
			if strings.Contains(path, "MANIFEST") && len(body) > 0 {
				body[len(body)-1] ^= 1
			}
			return body, nil
		}
		refusal := func(path string, answer *http.Response, body []byte) ([]byte, error) {
			if strings.HasSuffix(path, "/take") {
				answer.StatusCode = http.StatusServiceUnavailable
			}
			return body, nil
		}
		_, err := r.take(d, TakeOptions{}, manifest, refusal)
		wantError(r.T, err, "could miss acknowledged writes")
		r.wantReport(r.mustTake(d, refusal), 0, 0, "is left out")
		r.wantReport(r.mustTake(d, manifest), 0, 0, "no valid record")
		r.wantRestored(d, 0, 0)
	},
	"a node stops answering": func(r *replicas, d Destination) {
		dies := func(path string, _ *http.Response, body []byte) ([]byte, error) {
			if strings.HasSuffix(path, "/take") {
				return body, nil
			}
			return nil, io.ErrClosedPipe
		}
		_, err := r.take(d, TakeOptions{}, nil, dies)
		wantError(r.T, err, "no node answers")
		s, err := r.take(d, TakeOptions{ExcludeDown: true}, nil, dies)
		must(r.T, err)
		r.wantReport(s, 0, 0, "is left out")
		r.wantRestored(d, 0, 0)
	},
	"in the destination, and in an unverified backup": func(r *replicas, d Destination) {
		r.mustTake(d)
		r.spoil(d, 0, true, flipAt(20))
		r.spoil(d, 1, false, flipAt(70))
		r.wantRestored(d, 2, 0)
		r.wantReport(r.mustTake(d), 0, 0, "was copied again")
		r.wantRestored(d, 0, 0)
	},
	"no sound replica": func(r *replicas, d Destination) {
		r.mustTake(d)
		for part := range 3 {
			r.spoil(d, part, false, flipAt(50))
		}
		_, err := d.Verify(r.Context(), ReadOptions{})
		wantError(r.T, err, "no sound replica of some rows of k.t:")
	},
}

func TestDamagedReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	all := startReplicas(t)
	for name, run := range damageCases {
		t.Run(name, func(t *testing.T) {
			run(&replicas{cluster: cluster{t, all.Nodes[0]}, all: all}, Destination{destination.Folder(t.TempDir())})
		})
	}
}

func checksumOf(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

func TestStoredFileIsReadBackOnce(t *testing.T) {
	content, opened := make([]byte, 1000), 0
	_, _ = rand.Read(content)
	o := &object{SHA256: checksumOf(content)}
	o.Bytes = int64(len(content))
	f := &storedFile{object: o, tailAt: 900, open: func() (io.ReadCloser, error) {
		opened++
		return io.NopCloser(bytes.NewReader(content)), nil
	}}
	for piece := range slices.Chunk(content, 70) {
		_, _ = f.Write(piece)
	}
	for _, read := range []struct{ at, opened int }{{950, 0}, {0, 1}, {300, 1}, {880, 1}, {100, 2}} {
		got := make([]byte, 50)
		if _, err := f.ReadAt(got, int64(read.at)); err != nil || !bytes.HasPrefix(content[read.at:], got) || opened != read.opened {
			t.Fatalf("at %d: %v, opened %d times", read.at, err, opened)
		}
	}
	must(t, f.verify(t.Context()))
	content[999]++
	wantError(t, f.verify(t.Context()), "checksum mismatch")
}
