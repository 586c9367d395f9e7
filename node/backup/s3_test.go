package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mockS3 is an S3 server behind a transport that opens no connection. Its fault decides what becomes of each request.
type mockS3 struct {
	server http.Handler
	fault  func(r *http.Request) (*http.Response, error) // nil: none
}

func newMockS3(t *testing.T) (*mockS3, *bucket) {
	backend := s3mem.New()
	must(t, backend.CreateBucket("safe"))
	mock := &mockS3{server: gofakes3.New(backend).Server()}
	b, err := newBucket(s3Settings{
		endpoint: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, region: "here",
		credentials: credentials.NewStaticV4("id", "secret", ""),
	}, "safe/a", mock)
	must(t, err)
	return mock, b
}

func (m *mockS3) RoundTrip(r *http.Request) (*http.Response, error) {
	if m.fault != nil {
		return m.fault(r)
	}
	return m.serve(r), nil
}

func (m *mockS3) serve(r *http.Request) *http.Response {
	r = r.Clone(r.Context())
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	m.server.ServeHTTP(w, r)
	return w.Result()
}

func s3Error(status int, code string) *http.Response {
	w := httptest.NewRecorder()
	http.Error(w, "<Error><Code>"+code+"</Code><Message>"+code+"</Message></Error>", status)
	return w.Result()
}

type readerFunc func() error

func (f readerFunc) Read([]byte) (int, error) { return 0, f() }

// cutBody makes an answer end in the middle, with what rest returns.
func cutBody(answer *http.Response, rest io.Reader) *http.Response {
	whole, _ := io.ReadAll(answer.Body) // from memory
	answer.Body = io.NopCloser(io.MultiReader(bytes.NewReader(whole[:len(whole)/2]), rest))
	return answer
}

func unfinishedUploads(t *testing.T, b *bucket) int {
	page, err := b.client.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 1000)
	if !hasCode(err, minio.NoSuchUpload) { // the mock's answer before the first upload
		must(t, err)
	}
	return len(page.Uploads)
}

func TestS3RidesOutFaults(t *testing.T) {
	large := make([]byte, partBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	hang := func(r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	}
	for name, fault := range map[string]func(*mockS3, *http.Request) (*http.Response, error){
		"slow down": func(*mockS3, *http.Request) (*http.Response, error) { return s3Error(503, "SlowDown"), nil },
		"no answer": func(_ *mockS3, r *http.Request) (*http.Response, error) { return nil, hang(r) },
		"answer lost": func(m *mockS3, r *http.Request) (*http.Response, error) {
			return nil, errors.Join(m.serve(r).Body.Close(), errors.New("connection reset"))
		},
		"body cut": func(m *mockS3, r *http.Request) (*http.Response, error) {
			return cutBody(m.serve(r), iotest.ErrReader(io.ErrUnexpectedEOF)), nil
		},
		"body stalls": func(m *mockS3, r *http.Request) (*http.Response, error) {
			return cutBody(m.serve(r), readerFunc(func() error { return hang(r) })), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mock, b := newMockS3(t)
				requests := 0
				mock.fault = func(r *http.Request) (*http.Response, error) {
					if requests++; requests%3 != 0 {
						return fault(mock, r)
					}
					return mock.serve(r), nil
				}
				for _, data := range [][]byte{{}, []byte("small"), large} {
					must(t, b.put(t.Context(), "files/x", bytes.NewReader(data), int64(len(data))))
					got, err := readAll(t.Context(), b, "files/x")
					must(t, err)
					sizes, err := b.list(t.Context(), "files")
					must(t, err)
					if !bytes.Equal(got, data) || len(sizes) != 1 || sizes["files/x"] != int64(len(data)) {
						t.Fatalf("stored %d bytes, read %d, listed %v", len(data), len(got), sizes)
					}
					must(t, b.remove(t.Context(), "files/x"))
				}
				mock.fault = nil
				if _, err := b.get(t.Context(), "files/x"); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("a removed object: %v", err)
				}
				if n := unfinishedUploads(t, b); n != 0 {
					t.Errorf("%d multipart uploads are left", n)
				}
			})
		})
	}
}

// Another command's --keep may delete a manifest while its download is broken.
func TestManifestDeletedDuringItsDownloadIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock, b := newMockS3(t)
		id := newID()
		must(t, fakeBackup(t.Context(), b, id, "a"))
		mock.fault = func(r *http.Request) (*http.Response, error) {
			answer := mock.serve(r)
			if !strings.HasSuffix(r.URL.Path, manifestName(id)) {
				return answer, nil
			}
			mock.fault = nil
			must(t, b.remove(t.Context(), manifestName(id)))
			return cutBody(answer, iotest.ErrReader(io.ErrUnexpectedEOF)), nil
		}
		if all, err := loadAll(t.Context(), b); len(all) != 0 || err != nil {
			t.Errorf("loaded %d backups: %v", len(all), err)
		}
	})
}

func TestS3GivesUpAndLeavesNoUpload(t *testing.T) {
	for _, c := range []struct {
		code        string
		status      int
		interrupt   bool
		least, most time.Duration
	}{
		{"SlowDown", 503, false, retryWindow, retryWindow + time.Minute},
		{"AccessDenied", 403, false, 0, time.Second},
		{"canceled", 503, true, 0, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			mock, b := newMockS3(t)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			mock.fault = func(r *http.Request) (*http.Response, error) {
				if r.Method != http.MethodPut {
					return mock.serve(r), r.Context().Err()
				}
				if c.interrupt {
					interrupt()
				}
				return s3Error(c.status, c.code), nil
			}
			begun := time.Now()
			err := b.put(ctx, "files/x", bytes.NewReader(make([]byte, partBytes+1)), partBytes+1)
			if took := time.Since(begun); err == nil || !strings.Contains(err.Error(), c.code) || took < c.least || took > c.most {
				t.Errorf("%s: after %v: %v", c.code, took, err)
			}
			if n := unfinishedUploads(t, b); n != 0 {
				t.Errorf("%s: %d multipart uploads are left", c.code, n)
			}
		})
	}
}

func TestUploadOfAKilledBackupIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := newMockS3(t)
		_, err := b.client.NewMultipartUpload(t.Context(), b.name, b.key("files/"+newID()+"/x"), minio.PutObjectOptions{})
		must(t, err)
		for _, want := range []int{1, 0} { // at first its backup may still be running
			time.Sleep(longest/2 + time.Minute)
			must(t, fakeBackup(t.Context(), b, newID(), "a"))
			if got := unfinishedUploads(t, b); got != want {
				t.Errorf("%d multipart uploads, want %d", got, want)
			}
		}
	})
}
