package destination

import (
	"bytes"
	"context"
	"errors"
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

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/node/backup/destination/s3mock"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMockS3(t *testing.T) (*s3mock.Server, *bucket) {
	mock, err := s3mock.New("safe")
	must(t, err)
	b, err := NewBucket(S3Settings{
		Endpoint: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Region: "here",
		Credentials: credentials.NewStaticV4("id", "secret", ""),
	}, "safe/a", mock)
	must(t, err)
	return mock, b.(*bucket)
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
	testscale.Require(t, testscale.CI)
	large := make([]byte, partBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	hang := func(r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	}
	for name, fault := range map[string]func(*s3mock.Server, *http.Request) (*http.Response, error){
		"slow down": func(*s3mock.Server, *http.Request) (*http.Response, error) { return s3Error(503, "SlowDown"), nil },
		"no answer": func(_ *s3mock.Server, r *http.Request) (*http.Response, error) { return nil, hang(r) },
		"answer lost": func(m *s3mock.Server, r *http.Request) (*http.Response, error) {
			return nil, errors.Join(m.Serve(r).Body.Close(), errors.New("connection reset"))
		},
		"body cut": func(m *s3mock.Server, r *http.Request) (*http.Response, error) {
			return cutBody(m.Serve(r), iotest.ErrReader(io.ErrUnexpectedEOF)), nil
		},
		"body stalls": func(m *s3mock.Server, r *http.Request) (*http.Response, error) {
			return cutBody(m.Serve(r), readerFunc(func() error { return hang(r) })), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mock, b := newMockS3(t)
				requests := 0
				mock.Fault = func(r *http.Request) (*http.Response, error) {
					if requests++; requests%3 != 0 {
						return fault(mock, r)
					}
					return mock.Serve(r), nil
				}
				for _, data := range [][]byte{{}, []byte("small"), large} {
					must(t, b.Put(t.Context(), "files/x", bytes.NewReader(data), int64(len(data))))
					got, err := ReadAll(t.Context(), b, "files/x")
					must(t, err)
					sizes, err := b.List(t.Context(), "files")
					must(t, err)
					if !bytes.Equal(got, data) || len(sizes) != 1 || sizes["files/x"] != int64(len(data)) {
						t.Fatalf("stored %d bytes, read %d, listed %v", len(data), len(got), sizes)
					}
					must(t, b.Remove(t.Context(), "files/x"))
				}
				mock.Fault = nil
				if _, err := b.Get(t.Context(), "files/x"); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("a removed object: %v", err)
				}
				if n := unfinishedUploads(t, b); n != 0 {
					t.Errorf("%d multipart uploads are left", n)
				}
			})
		})
	}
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
			mock.Fault = func(r *http.Request) (*http.Response, error) {
				if r.Method != http.MethodPut {
					return mock.Serve(r), r.Context().Err()
				}
				if c.interrupt {
					interrupt()
				}
				return s3Error(c.status, c.code), nil
			}
			begun := time.Now()
			err := b.Put(ctx, "files/x", bytes.NewReader(make([]byte, partBytes+1)), partBytes+1)
			if took := time.Since(begun); err == nil || !strings.Contains(err.Error(), c.code) || took < c.least || took > c.most {
				t.Errorf("%s: after %v: %v", c.code, took, err)
			}
			if n := unfinishedUploads(t, b); n != 0 {
				t.Errorf("%s: %d multipart uploads are left", c.code, n)
			}
		})
	}
}
