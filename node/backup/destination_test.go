package backup

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/destination/s3mock"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMockS3(t *testing.T) (*s3mock.Server, destination.Store) {
	mock, err := s3mock.New("safe")
	must(t, err)
	b, err := destination.NewBucket(destination.S3Settings{
		Endpoint: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Region: "here",
		Credentials: credentials.NewStaticV4("id", "secret", ""),
	}, "safe/a", mock)
	must(t, err)
	return mock, b
}

// Another command's --keep may delete a manifest while its download is broken.
func TestManifestDeletedDuringItsDownloadIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock, b := newMockS3(t)
		id := newID()
		must(t, fakeBackup(t.Context(), b, id, "a"))
		mock.Fault = func(r *http.Request) (*http.Response, error) {
			answer := mock.Serve(r)
			if !strings.HasSuffix(r.URL.Path, manifestName(id)) {
				return answer, nil
			}
			mock.Fault = nil
			must(t, b.Remove(t.Context(), manifestName(id)))
			answer.Body = io.NopCloser(io.MultiReader(io.LimitReader(answer.Body, 1), iotest.ErrReader(io.ErrUnexpectedEOF)))
			return answer, nil
		}
		if all, err := loadAll(t.Context(), b); len(all) != 0 || err != nil {
			t.Errorf("loaded %d backups: %v", len(all), err)
		}
	})
}

func TestUploadOfAKilledBackupIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock, b := newMockS3(t)
		send := func(method, path string) string {
			answer := mock.Serve(httptest.NewRequestWithContext(t.Context(), method, path, nil))
			body, err := io.ReadAll(answer.Body)
			must(t, errors.Join(err, answer.Body.Close()))
			return string(body)
		}
		send(http.MethodPost, "/safe/a/files/"+newID()+"/x?uploads")
		for _, want := range []int{1, 0} { // at first its backup may still be running
			time.Sleep(longest/2 + time.Minute)
			must(t, fakeBackup(t.Context(), b, newID(), "a"))
			if got := strings.Count(send(http.MethodGet, "/safe?uploads"), "<Upload>"); got != want {
				t.Errorf("%d multipart uploads, want %d", got, want)
			}
		}
	})
}

func TestArchivedFileIsCopiedAgain(t *testing.T) {
	t.Parallel()
	mock, b := newMockS3(t)
	c, d := startCluster(t), Destination{b}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)")
	must(t, c.remote().Call(t.Context(), http.MethodPost, "/v1/snapshots/same/take", nil, nil))
	first, err := d.Take(t.Context(), c.remote(), TakeOptions{Snapshot: "same"})
	must(t, err)
	mock.Fault = func(r *http.Request) (*http.Response, error) {
		if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "files/"+first.ID) {
			return mock.Serve(r), nil
		}
		w := httptest.NewRecorder()
		http.Error(w, "<Error><Code>InvalidObjectState</Code></Error>", http.StatusForbidden)
		return w.Result(), nil
	}
	if _, err := d.Verify(t.Context(), ReadOptions{}); !errors.Is(err, destination.ErrArchived) {
		t.Errorf("verifying an archived backup: %v", err)
	}
	second, err := d.Take(t.Context(), c.remote(), TakeOptions{Snapshot: "same"})
	must(t, err)
	c.checkNoted(second, "S3 has archived", true)
	_, err = d.Verify(t.Context(), ReadOptions{})
	must(t, err)
}
