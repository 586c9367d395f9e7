package sim

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	s3Port           = 9000
	objectChunkBytes = 256
)

// s3Answer is a response of an S3 port. The status is 0 if there was none, or if its body broke off.
type s3Answer struct {
	status     int
	body, etag string
}

// askS3 sends "METHOD /path" to a machine. size is the length that the request declares for its body.
func (w *world) askS3(via int, route string, body io.Reader, size int) s3Answer {
	method, path, _ := strings.Cut(route, " ")
	request, err := http.NewRequest(method, fmt.Sprintf("http://%s:%d%s", ip(via), s3Port, path), body)
	if err != nil {
		panic(err)
	}
	request.ContentLength = int64(size)
	client := http.Client{Transport: &http.Transport{DialContext: w.ports.dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return s3Answer{body: err.Error()}
	}
	text, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil {
		return s3Answer{body: err.Error()}
	}
	return s3Answer{response.StatusCode, string(text), strings.Trim(response.Header.Get("Etag"), `"`)}
}

// objectContent returns bytes that follow from a number, and begin with it.
func objectContent(version, size int) string {
	return string(bytes.Repeat(fmt.Appendf(nil, "%d/%d ", version, size), size)[:size])
}

// isObjectContent reports whether text is all of one result of objectContent.
func isObjectContent(text string) bool {
	var version, size int
	_, err := fmt.Sscanf(text, "%d/%d ", &version, &size)
	return err == nil && text == objectContent(version, size)
}

func between(text, before, after string) string {
	_, rest, _ := strings.Cut(text, before)
	inside, _, _ := strings.Cut(rest, after)
	return inside
}

func completion(etag string) string {
	return "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
}

// slowBody sends 100 bytes at a time, and fails after so many bytes, if that is not negative.
type slowBody struct {
	rest      string
	failAfter int
}

func (b *slowBody) Read(p []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	n := copy(p[:min(len(p), 100)], b.rest)
	if b.rest = b.rest[n:]; b.failAfter >= 0 && b.failAfter < n {
		return 0, errors.New("the client was killed")
	}
	if b.failAfter -= n; n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

// uploader writes objects to the bucket b-1, and counts what comes of it.
type uploader struct {
	s      story
	mu     sync.Mutex
	killed int
	acked  map[string]string // the contents of the keys that were written once
}

// upload writes one version, in one request or as a multipart upload. A third go to a few keys that many write.
func (u *uploader) upload(version int) {
	random := rand.New(rand.NewPCG(uint64(version), 7))
	time.Sleep(ms(random, 0, 400))
	via, key, own := 1+random.IntN(3), fmt.Sprint("/b-1/own", version), random.IntN(3) > 0
	if !own {
		key = fmt.Sprint("/b-1/shared", random.IntN(3))
	}
	content := objectContent(version, 20+random.IntN(12*objectChunkBytes))
	body := &slowBody{content, pick(random, -1, -1, random.IntN(len(content)))}
	var answer s3Answer
	if random.IntN(3) > 0 {
		answer = u.s.askS3(via, "PUT "+key, body, len(content))
	} else if answer = u.s.askS3(via, "POST "+key+"?uploads", nil, 0); answer.status == http.StatusOK {
		upload := key + "?uploadId=" + between(answer.body, "<UploadId>", "<")
		u.s.askS3(via, "PUT "+upload+"&partNumber="+pick(random, "1", "2"), strings.NewReader(content[1:]), len(content)-1)
		if answer = u.s.askS3(via, "PUT "+upload+"&partNumber=1", body, len(content)); answer.status == http.StatusOK {
			list := completion(answer.etag)
			answer = u.s.askS3(1+random.IntN(3), "POST "+upload, strings.NewReader(list), len(list))
		}
	}
	if !own && random.IntN(4) == 0 {
		u.s.askS3(via, "DELETE "+key, nil, 0)
	}
	if got := u.s.askS3(1+random.IntN(3), "GET "+key, nil, 0); got.status == http.StatusOK && !isObjectContent(got.body) {
		u.s.t.Errorf("%s is a mix of versions: %s", key, got.body)
	} else if got.status == http.StatusInternalServerError || got.status == http.StatusNotFound && own && answer.status == http.StatusOK {
		u.s.t.Errorf("%s: %s", key, got.body)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if answer.status != http.StatusOK && len(body.rest) < len(content) {
		u.killed++
	} else if answer.status == http.StatusOK && own {
		u.acked[key] = content
	}
}

// tellObjects runs a story on three nodes with the bucket b-1.
func tellObjects(t *testing.T, events func(story)) {
	tell(t, 3, 1<<20, func(s story) {
		s.configure = func(_ *machine, c *config.Config) { c.S3Port = s3Port }
		for _, m := range s.machines {
			m.crash(disk.Cut{Keep: 100})
		}
		s.allOn()
		if answer := s.askS3(1, "PUT /b-1", nil, 0); answer.status != http.StatusOK {
			s.t.Fatal(answer.body)
		}
		events(s)
	})
}

// later sets all clocks ahead, and lets the collectors run.
func (s story) later(by time.Duration) {
	for _, m := range s.machines {
		m.skew.Add(int64(by))
	}
	time.Sleep(20 * time.Second)
}

func (s story) chunks() int {
	return len(s.must(consistency.All, "SELECT part, number FROM s3.b_1__chunks"))
}

func (s story) awaitOnlyObjects() {
	s.await(10*time.Minute, "the collection", func() string {
		for _, kind := range s.must(consistency.All, "SELECT kind FROM s3.b_1") {
			if !strings.Contains(kind, "object") {
				time.Sleep(time.Second)
				return "there is a record of the kind " + kind
			}
		}
		return ""
	})
}

// Clients die in the middle of their uploads, and so do coordinators and replicas, while messages are lost.
func TestKilledUploadsLeaveNoOrphan(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellObjects(t, func(s story) {
		u, version := &uploader{s: s, acked: map[string]string{}}, 0
		for random := rand.New(rand.NewPCG(1, 2)); u.killed < testscale.Count(40, 40, 1000); {
			s.net.SetFaults(simnet.Faults{Drop: pick(random, 0, 0.01), Duplicate: 0.02, MinDelay: time.Millisecond, MaxDelay: 5 * time.Millisecond})
			var round sync.WaitGroup
			for range 40 {
				version++
				v := version
				round.Go(func() { u.upload(v) })
			}
			time.Sleep(ms(random, 200, 600))
			s.machines[random.IntN(3)].crash(disk.Cut{})
			round.Wait()
			s.net.SetFaults(s.conf.net)
			s.allOn()
		}
		before := s.chunks()
		s.later(objectstore.AbandonedAfter)
		s.later(objectstore.ReaderGrace)
		s.awaitOnlyObjects()

		needed, objects := 0, s.must(consistency.All, "SELECT key, upload FROM s3.b_1")
		for _, row := range objects {
			key, upload, _ := strings.Cut(strings.ReplaceAll(row, "'", ""), "|")
			got := s.askS3(1, "GET /b-1/"+key, nil, 0)
			if want, ok := u.acked["/b-1/"+key]; !isObjectContent(got.body) || ok && got.body != want {
				t.Errorf("%s: status %d, %.200s", key, got.status, got.body)
			}
			if delete(u.acked, "/b-1/"+key); upload != "null" || len(got.body) > objectChunkBytes {
				needed += (len(got.body) + objectChunkBytes - 1) / objectChunkBytes
			}
		}
		t.Logf("%d uploads, %d of them killed; %d objects; %d chunks before the collection, %d after", version, u.killed, len(objects), before, s.chunks())
		if len(u.acked) > 0 || s.chunks() != needed || needed == 0 || before <= needed {
			t.Errorf("%d acknowledged objects are lost; the objects need %d chunks", len(u.acked), needed)
		}
	})
}

func TestCollectionSparesReadersAndActiveUploads(t *testing.T) {
	tellObjects(t, func(s story) {
		send := func(want int, route, body string) s3Answer {
			t.Helper()
			answer := s.askS3(1, route, strings.NewReader(body), len(body))
			if answer.status != want {
				s.t.Fatalf("%s: status %d, want %d: %s", route, answer.status, want, answer.body)
			}
			return answer
		}
		wantChunks := func(n int, when string) {
			t.Helper()
			if got := s.chunks(); got != n {
				t.Errorf("%s there are %d chunks, want %d", when, got, n)
			}
		}
		long := objectContent(1, 300*objectChunkBytes) // more than one reservation
		if got := send(http.StatusOK, "PUT /b-1/k", long); got.etag != fmt.Sprintf("%x", md5.Sum([]byte(long))) {
			t.Errorf("the ETag is %s", got.etag)
		}
		send(http.StatusOK, "PUT /b-1/k", "small")
		s.later(objectstore.ReaderGrace - time.Minute)
		wantChunks(300, "while readers may use the old version")
		s.later(time.Minute)
		wantChunks(0, "an hour after the replacement")

		begin := func() string {
			upload := "/b-1/m?uploadId=" + between(send(http.StatusOK, "POST /b-1/m?uploads", "").body, "<UploadId>", "<")
			send(http.StatusOK, "PUT "+upload+"&partNumber=1", "a")
			return upload
		}
		idle, active := begin(), begin()
		s.later(objectstore.AbandonedAfter - time.Hour)
		list := completion(send(http.StatusOK, "PUT "+active+"&partNumber=1", "b").etag)
		s.later(2 * time.Hour)
		send(http.StatusNotFound, "POST "+idle, list)
		send(http.StatusOK, "POST "+active, list)
		s.later(objectstore.ReaderGrace)
		wantChunks(1, "after an upload was abandoned")

		// A restore can leave a garbage record beside a manifest with the same parts.
		row := strings.Split(s.must(consistency.All, "SELECT shard, parts FROM s3.b_1 WHERE key = 'm' ALLOW FILTERING")[0], "|")
		s.must(consistency.All, fmt.Sprintf("INSERT INTO s3.b_1 (shard, kind, key, id, number, modified, parts) "+
			"VALUES (%s, 'garbage', 'm', 'restored', 0, 1, %s)", row[0], row[1]))
		s.awaitOnlyObjects()
		if got := send(http.StatusOK, "GET /b-1/m", ""); got.body != "b" {
			t.Errorf("the object is %q", got.body)
		}
	})
}
