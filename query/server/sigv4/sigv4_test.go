package sigv4

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/query/auth"
)

// The key and the time of the examples in S3's documentation.
var (
	example = aws.Credentials{AccessKeyID: "example", SecretAccessKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}
	then    = time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC)
)

func verifier(service string, now time.Time) *Verifier {
	return &Verifier{Service: service, Now: func() time.Time { return now }, Keys: func(id string) (string, *auth.Login, bool) {
		return example.SecretAccessKey, &auth.Login{Role: "ann"}, id == example.AccessKeyID
	}}
}

// received returns a request as a server sees it.
func received(t rapid.TB, r *http.Request) *http.Request {
	var sent bytes.Buffer
	if err := r.Write(&sent); err != nil {
		t.Fatal(err)
	}
	got, err := http.ReadRequest(bufio.NewReader(&sent))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// signed has the AWS SDK sign a request, in a header or in the URL.
func signed(t rapid.TB, service string, presign bool, path string, query url.Values, h http.Header) *http.Request {
	u := &url.URL{Scheme: "http", Host: "127.0.0.1:9000", Path: path, RawPath: Escape(path, true)}
	r := &http.Request{Method: http.MethodPut, URL: u, Header: h}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = service == "s3" })
	if presign {
		query.Set("X-Amz-Expires", "3600")
	}
	u.RawQuery = query.Encode()
	var err error
	if presign {
		var link string
		link, r.Header, err = signer.PresignHTTP(context.Background(), example, r, UnsignedPayload, service, "eu-west-1", then)
		r.URL, _ = url.Parse(link)
	} else {
		err = signer.SignHTTP(context.Background(), example, r, UnsignedPayload, service, "eu-west-1", then)
	}
	if err != nil {
		t.Fatal(err)
	}
	return received(t, r)
}

func failureOf(err error) Failure {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Failure
	}
	return 0
}

func TestAcceptsWhatTheSDKSigns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		service := rapid.SampledFrom([]string{"s3", "dynamodb"}).Draw(t, "service")
		path := "/" + rapid.OneOf(rapid.String(), rapid.StringMatching(`[a./+% ]*`)).Draw(t, "path")
		query := url.Values{"prefix": {rapid.String().Draw(t, "prefix")}, "uploads": {""}, "a": {"2", "1"}, "a-b": {"0"}}
		h := http.Header{"X-Amz-Meta-A": rapid.SliceOfN(rapid.StringMatching(`[a, é]*`), 1, 2).Draw(t, "header")}
		r := signed(t, service, rapid.Bool().Draw(t, "presign"), path, query, h)
		s, err := verifier(service, then).Verify(r, UnsignedPayload)
		if err != nil || s.Login.Role != "ann" {
			t.Fatal(s, err)
		}
	})
}

func TestRefusals(t *testing.T) {
	replace := func(old, with string) func(*http.Request) {
		return func(r *http.Request) {
			r.URL.RawQuery = strings.Replace(r.URL.RawQuery, old, with, 1)
			if text := r.Header.Get("Authorization"); text != "" {
				r.Header.Set("Authorization", strings.Replace(text, old, with, 1))
			}
		}
	}
	for name, c := range map[string]struct {
		change            func(*http.Request)
		later             time.Duration
		header, presigned Failure
	}{
		"unchanged":       {},
		"method":          {change: func(r *http.Request) { r.Method = "DELETE" }, header: Mismatch, presigned: Mismatch},
		"path":            {change: func(r *http.Request) { r.URL.Path = "/b/other" }, header: Mismatch, presigned: Mismatch},
		"host":            {change: func(r *http.Request) { r.Host = "other" }, header: Mismatch, presigned: Mismatch},
		"parameter":       {change: func(r *http.Request) { r.URL.RawQuery += "&a=b" }, header: Mismatch, presigned: Mismatch},
		"signed header":   {change: func(r *http.Request) { r.Header.Add("X-Amz-Meta-A", "c") }, header: Mismatch, presigned: Mismatch},
		"unsigned header": {change: func(r *http.Request) { r.Header.Set("X-Amz-Copy-Source", "b/k") }, header: UnsignedHeader, presigned: UnsignedHeader},
		"host not signed": {change: replace("=host", "=date"), header: UnsignedHeader, presigned: UnsignedHeader},
		"key":             {change: replace("example", "other"), header: UnknownKey, presigned: UnknownKey},
		"service":         {change: replace("s3", "sqs"), header: WrongScope, presigned: WrongScope},
		"day":             {change: replace("20130524", "20130523"), header: WrongScope, presigned: WrongScope},
		"algorithm":       {change: replace("HMAC", "ECDSA-P256"), header: Unsupported, presigned: Unsupported},
		"no credential":   {change: replace("Credential", "C"), header: Malformed, presigned: Malformed},
		"no date":         {change: func(r *http.Request) { r.Header.Del("X-Amz-Date") }, header: NoDate},
		"longer life":     {change: replace("Expires=3600", "Expires=3601"), presigned: Mismatch},
		"too long a life": {change: replace("Expires=3600", "Expires=604801"), presigned: Malformed},
		"no signature":    {change: func(r *http.Request) { r.URL.RawQuery, r.Header = "", nil }, header: Missing, presigned: Missing},
		"slow clock":      {later: MaxSkew + time.Second, header: Skewed},
		"fast clock":      {later: -MaxSkew - time.Second, header: Skewed, presigned: Skewed},
		"an hour later":   {later: time.Hour, header: Skewed, presigned: Expired},
	} {
		for presign, want := range map[bool]Failure{false: c.header, true: c.presigned} {
			r := signed(t, "s3", presign, "/b/k", url.Values{}, http.Header{"X-Amz-Meta-A": {"b"}})
			if c.change != nil {
				c.change(r)
			}
			v, audited := verifier("s3", then.Add(c.later)), false
			v.Refused = func(string, string, error) { audited = true }
			if _, err := v.Verify(r, UnsignedPayload); failureOf(err) != want || audited != (want > Missing) {
				t.Errorf("%s, presigned %v: failure %d (%v), want %d; audited %v", name, presign, failureOf(err), err, want, audited)
			}
			v.Keys = nil
			if _, err := v.Verify(r, UnsignedPayload); (err != nil) != (want == Expired) {
				t.Errorf("%s, presigned %v, on a node without logins: %v", name, presign, err)
			}
		}
	}
	r := signed(t, "dynamodb", false, "/", nil, http.Header{})
	if _, err := verifier("dynamodb", then).Verify(r, PayloadHash([]byte("{}"))); failureOf(err) != Mismatch {
		t.Errorf("another body: %v", err)
	}
}

// The signatures are those of the example of a body with a trailer in S3's documentation.
func TestChunkSignatures(t *testing.T) {
	begin := func() *Signed {
		s := &Signed{key: []byte("AWS4" + example.SecretAccessKey), scope: "20130524T000000Z\n20130524/us-east-1/s3/aws4_request",
			previous: "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e"}
		for _, part := range []string{"20130524", "us-east-1", "s3", terminator} {
			s.key = sign(s.key, part)
		}
		return s
	}
	sum := func(size int) []byte {
		sum := sha256.Sum256(bytes.Repeat([]byte("a"), size))
		return sum[:]
	}
	const first = "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2"
	const second = "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7"
	s := begin()
	if err := errors.Join(
		s.VerifyChunk(first, sum(65536)),
		s.VerifyChunk(second, sum(1024)),
		s.VerifyChunk("2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992", sum(0)),
		s.VerifyTrailer("d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435", []byte("x-amz-checksum-crc32c:sOO8/Q==\n")),
	); err != nil {
		t.Error(err)
	}
	if failureOf(begin().VerifyChunk(first, sum(65535))) != Mismatch {
		t.Error("a changed chunk was accepted")
	}
	if failureOf(begin().VerifyChunk(second, sum(1024))) != Mismatch {
		t.Error("a body without its first chunk was accepted")
	}
}

func TestAKeptSigningKeyEndsWithItsSecret(t *testing.T) {
	v, r := verifier("dynamodb", then), signed(t, "dynamodb", false, "/", url.Values{}, http.Header{})
	for range 2 {
		if _, err := v.Verify(r, UnsignedPayload); err != nil {
			t.Fatal(err)
		}
	}
	v.Keys = func(string) (string, *auth.Login, bool) { return "another", nil, true }
	if _, err := v.Verify(r, UnsignedPayload); failureOf(err) != Mismatch {
		t.Errorf("with another secret: %v", err)
	}
}

func TestAWrongTimeIsReportedBeforeAMalformedCredential(t *testing.T) {
	r := signed(t, "dynamodb", false, "/", url.Values{}, http.Header{})
	r.Header.Set("Authorization", strings.Replace(r.Header.Get("Authorization"), terminator, "x", 1))
	for now, want := range map[time.Time]Failure{then: Malformed, then.Add(time.Hour): Skewed} {
		if _, err := verifier("dynamodb", now).Verify(r, UnsignedPayload); failureOf(err) != want {
			t.Errorf("at %v: %v", now, err)
		}
	}
}

func TestOnlyAnUnknownKeyIsDoubted(t *testing.T) {
	stale := errors.New("stale")
	v := verifier("s3", then)
	v.Doubt = func(error) error { return stale }
	r := signed(t, "s3", false, "/", url.Values{}, http.Header{})
	if _, err := v.Verify(r, PayloadHash(nil)); failureOf(err) != Mismatch {
		t.Error("a wrong signature:", err)
	}
	v.Keys = func(string) (string, *auth.Login, bool) { return "", nil, false }
	if _, err := v.Verify(r, UnsignedPayload); !errors.Is(err, stale) {
		t.Error("an unknown key:", err)
	}
}
