package sigv4

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Escape percent-encodes all bytes but letters, digits, "-._~" and, if keepSlash is set, "/".
func Escape(s string, keepSlash bool) string {
	const digits = "0123456789ABCDEF"
	out := make([]byte, 0, len(s))
	for _, b := range []byte(s) {
		switch {
		case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9', strings.IndexByte("-._~", b) >= 0,
			b == '/' && keepSlash:
			out = append(out, b)
		default:
			out = append(out, '%', digits[b>>4], digits[b&15])
		}
	}
	return string(out)
}

// canonicalPaths returns the forms of a path that a client may have signed. S3 encodes a path once and does not
// normalize it. Some clients sign the path as they send it, with other characters encoded; both forms name the same
// object. Other services encode the path twice.
func canonicalPaths(u *url.URL, service string) []string {
	sent := cmp.Or(u.EscapedPath(), "/")
	if service != "s3" {
		return []string{Escape(sent, true)}
	}
	return slices.Compact([]string{Escape(cmp.Or(u.Path, "/"), true), sent})
}

func canonicalQuery(c *claim) string {
	var pairs [][2]string
	for name, values := range c.query {
		if c.presigned && name == "X-Amz-Signature" {
			continue
		}
		name = Escape(name, false)
		for _, value := range values {
			pairs = append(pairs, [2]string{name, Escape(value, false)})
		}
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	joined := make([]string, len(pairs))
	for i, p := range pairs {
		joined[i] = p[0] + "=" + p[1]
	}
	return strings.Join(joined, "&")
}

// canonicalHeader returns a header's values, trimmed and joined. net/http keeps two headers outside the map.
func canonicalHeader(r *http.Request, name string) string {
	values := r.Header.Values(name)
	switch name {
	case "host":
		values = []string{r.Host}
	case "transfer-encoding":
		values = r.TransferEncoding
	}
	trimmed := make([]string, len(values))
	for i, value := range values {
		trimmed[i] = strings.Join(strings.FieldsFunc(value, func(r rune) bool { return r == ' ' || r == '\t' }), " ")
	}
	return strings.Join(trimmed, ",")
}

func canonicalRequest(r *http.Request, c *claim, path, payloadHash string) []byte {
	lines := []string{r.Method, path, canonicalQuery(c)}
	for _, name := range c.headers {
		lines = append(lines, name+":"+canonicalHeader(r, name))
	}
	return []byte(strings.Join(append(lines, "", strings.Join(c.headers, ";"), payloadHash), "\n"))
}
