package s3

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/sigv4"
)

// The values are the published check values of the three CRCs.
func TestCRCs(t *testing.T) {
	for i, want := range []string{"cbf43926", "e3069283", "ae8b14860a799888"} {
		h := algorithms[i].new()
		h.Write([]byte("123456789"))
		if got := fmt.Sprintf("%x", h.Sum(nil)); got != want {
			t.Errorf("%s: %s, want %s", algorithms[i].name, got, want)
		}
	}
}

func TestCombinedCRCIsThatOfAllBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, whole := algorithms[rapid.IntRange(0, 2).Draw(t, "algorithm")], digests{}
		whole.add(a)
		var parts []objectstore.Part
		for _, data := range rapid.SliceOfN(rapid.SliceOfN(rapid.Byte(), 0, 300), 1, 5).Draw(t, "parts") {
			h := a.new()
			h.Write(data)
			whole.write(data)
			parts = append(parts, objectstore.Part{Size: int64(len(data)), Checksum: h.Sum(nil)})
		}
		if got := (checksum{a, fullObject, ""}).combine(parts); got != whole.sum(a) {
			t.Fatalf("got %v, want %v", got, whole.sum(a))
		}
	})
}

func TestChunkedBodies(t *testing.T) {
	decode := func(text string) ([]byte, *chunkReader, error) {
		c := newChunkReader(iotest.HalfReader(strings.NewReader(text)), &sigv4.Signed{}, false)
		data, err := io.ReadAll(c)
		return data, c, err
	}
	rapid.Check(t, func(t *rapid.T) {
		chunks, text := rapid.SliceOf(rapid.SliceOfN(rapid.SampledFrom([]byte("0a\r\n")), 1, 40)).Draw(t, "chunks"), ""
		for _, chunk := range chunks {
			text += fmt.Sprintf("%x;chunk-signature=0\r\n%s\r\n", len(chunk), chunk)
		}
		text += "0\r\n"
		data, c, err := decode(text + "X-Amz-Checksum-Crc32: AAAA\r\n\r\n")
		if err != nil || !bytes.Equal(data, bytes.Join(chunks, nil)) || c.trailerName != "x-amz-checksum-crc32" || c.trailerValue != "AAAA" {
			t.Fatalf("got %q, %v, %+v", data, err, c)
		}
		if _, _, err := decode(text[:rapid.IntRange(0, len(text)-1).Draw(t, "cut")]); !errors.Is(err, errCutShort) {
			t.Fatalf("a body that was cut short gave %v", err)
		}
	})
	for _, text := range []string{
		"x\r\n", "-1\r\n", "1\na\r\n0\r\n", "1\r\nab\r\n0\r\n", "ffffffffffffffff\r\n", strings.Repeat("0", maxFraming+1),
		"0\r\nno colon\r\n", "0\r\na:1\r\nb:2\r\n", "0\r\n" + strings.Repeat("\r\n", maxFraming),
	} {
		if _, _, err := decode(text); !errors.Is(err, errFraming) {
			t.Errorf("%.30q: %v", text, err)
		}
	}
}

func TestRanges(t *testing.T) {
	for header, want := range map[string]string{
		"bytes=0-0": "0+1", "bytes=2-4": "2+3", "bytes=2-": "2+8", "bytes=-3": "7+3", "bytes=-30": "0+10",
		"bytes=9-9223372036854775807": "9+1", "bytes=10-": "refused", "bytes=-0": "refused",
		"": "all", "bytes=4-2": "all", "bytes=0-1,3-4": "all", "bytes=-": "all", "lines=1-2": "all", "bytes=a-": "all",
	} {
		r, ok, err := parseRange(header, 10)
		got := fmt.Sprint(r.offset, "+", r.length)
		if err != nil {
			got = "refused"
		} else if !ok {
			got = "all"
		}
		if got != want {
			t.Errorf("%q: %s, want %s", header, got, want)
		}
	}
}

func TestKeysStayTextInXML(t *testing.T) {
	got, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"A"`
		Key     name
	}{Key: "</Key>&\r\x01é"})
	if want := "<A><Key>&#x3C;/Key&#x3E;&#x26;&#xD;&#x1;é</Key></A>"; err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestListedObjectsReadLikeMarshalledOnes(t *testing.T) {
	type object struct {
		VersionID                                                                              string `xml:"VersionId"`
		Key, IsLatest, LastModified, ETag, ChecksumAlgorithm, ChecksumType, Size, StorageClass string
		Owner                                                                                  *owner
	}
	rapid.Check(t, func(t *rapid.T) {
		r := &objectstore.Record{
			Key:  string(legal(rapid.String().Draw(t, "key"))),
			ETag: rapid.String().Draw(t, "etag"), Size: rapid.Int64().Draw(t, "size"), Modified: time.UnixMilli(1234),
		}
		r.Writer = rapid.String().Draw(t, "writer")
		plain := object{Key: r.Key, LastModified: "1970-01-01T00:00:01.234Z", ETag: quoted(r.ETag), Size: fmt.Sprint(r.Size), StorageClass: "STANDARD"}
		tag := rapid.SampledFrom([]string{"Contents", "Version"}).Draw(t, "tag")
		if tag == "Version" {
			plain.VersionID, plain.IsLatest = "null", "true"
		}
		if rapid.Bool().Draw(t, "checksum") {
			r.Checksum, plain.ChecksumAlgorithm, plain.ChecksumType = "CRC32:COMPOSITE:AAAAAA==", "CRC32", "COMPOSITE"
		}
		if rapid.Bool().Draw(t, "owner") {
			plain.Owner = ownerOf(r.Writer)
		}
		written := (&page{listing: &objectstore.Listing{Records: []*objectstore.Record{r}}}).objects(tag, plain.Owner != nil)
		marshalled, err := xml.Marshal(plain)
		var got, want object
		if err = errors.Join(err, xml.Unmarshal(written, &got), xml.Unmarshal(marshalled, &want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s reads as %+v, %v; want %+v", written, got, err, want)
		}
	})
}

func TestAListingOutgrowsItsBuffer(t *testing.T) {
	for size := 1; size <= objectstore.MaxKey; size++ { // entries below, at and above usualListedBytes
		keys := []string{strings.Repeat("a", size), strings.Repeat("b", size)}
		p := &page{listing: &objectstore.Listing{Records: []*objectstore.Record{{Key: keys[0]}, {Key: keys[1]}}}}
		var got struct {
			Keys []string `xml:"Contents>Key"`
		}
		err := xml.Unmarshal(fmt.Appendf(nil, "<A>%s</A>", p.objects("Contents", false)), &got)
		if err != nil || !reflect.DeepEqual(got.Keys, keys) {
			t.Fatalf("keys of %d bytes: %q, %v", size, got.Keys, err)
		}
	}
}

func TestEverySignatureFailureHasACode(t *testing.T) {
	for f := sigv4.Missing; f <= sigv4.Expired; f++ {
		if codeOf(&sigv4.Error{Failure: f}).status == 0 {
			t.Errorf("failure %d has none", f)
		}
	}
}

// slowLink is a connection that deducts the time of each write from its deadline, without waiting.
type slowLink struct {
	*httptest.ResponseRecorder
	bytesPerSecond int
	left           time.Duration
}

func (l *slowLink) SetWriteDeadline(deadline time.Time) error {
	l.left = time.Until(deadline)
	return nil
}

func (l *slowLink) Write(p []byte) (int, error) {
	l.left -= time.Duration(len(p)) * time.Second / time.Duration(l.bytesPerSecond)
	if l.left < 0 {
		return 0, os.ErrDeadlineExceeded
	}
	return l.ResponseRecorder.Write(p)
}

func TestSlowClientIsNotCutOff(t *testing.T) {
	for rate, served := range map[int]bool{8000: true, 1: false} {
		link := &slowLink{ResponseRecorder: httptest.NewRecorder(), bytesPerSecond: rate}
		r := &request{w: link, control: http.NewResponseController(link), client: &connlimit.Client{ResponseWriter: link}}
		r.sendXML(http.StatusOK, strings.Repeat("a", objectstore.ChunkBytes))
		if got := link.Body.Len(); (got > objectstore.ChunkBytes) != served {
			t.Errorf("a client that accepts %d bytes a second got %d bytes", rate, got)
		}
	}
}
