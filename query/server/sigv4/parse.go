package sigv4

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	algorithm  = "AWS4-HMAC-SHA256"
	terminator = "aws4_request"
	timeLayout = "20060102T150405Z"
	dayLayout  = "20060102"
)

// claim is what a request says about its signature.
type claim struct {
	keyID, day, region, service string
	headers                     []string // the names of the signed headers
	signature                   string
	time                        time.Time
	query                       url.Values
	presigned                   bool
	expires                     time.Time // of a presigned URL
}

func isPresigned(query url.Values) bool {
	return query.Has("X-Amz-Algorithm") || query.Has("X-Amz-Signature") || query.Has("AWSAccessKeyId")
}

// parse reads a request's signature. After a failure, the claim holds what was read until then.
func parse(r *http.Request) (*claim, *Error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	c := &claim{query: query, presigned: isPresigned(query)}
	header := r.Header.Get("Authorization")
	switch {
	case header == "" && !c.presigned:
		return c, failf(Missing, "the request is not signed; get an access key with nodedb access-key")
	case header != "" && c.presigned:
		return c, failf(Malformed, "the request has a signature in its URL and an Authorization header; send only one")
	case err != nil:
		return c, failf(Malformed, "the query string is malformed: %v", err)
	case c.presigned:
		return c, c.parseQuery()
	}
	return c, c.parseHeader(header, r.Header)
}

func unsupported() *Error {
	return failf(Unsupported, "the authorization mechanism is not supported; use %s (in boto3, signature_version='s3v4')", algorithm)
}

func (c *claim) parseHeader(authorization string, h http.Header) *Error {
	scheme, rest, _ := strings.Cut(authorization, " ")
	if scheme != algorithm {
		return unsupported()
	}
	parts := map[string]string{}
	for _, part := range strings.FieldsFunc(rest, func(r rune) bool { return r == ',' || r == ' ' }) {
		name, value, _ := strings.Cut(part, "=")
		parts[name] = value
	}
	for _, name := range []string{"Credential", "SignedHeaders", "Signature"} {
		if parts[name] == "" {
			return failf(Malformed, "Authorization header requires '%s' parameter", name)
		}
	}
	date := h.Get("X-Amz-Date")
	if date == "" {
		date = h.Get("Date")
	}
	for _, layout := range []string{timeLayout, time.RFC1123, time.RFC1123Z} {
		if t, err := time.Parse(layout, date); err == nil {
			c.time = t.UTC()
			return c.parseParts(parts["Credential"], parts["SignedHeaders"], parts["Signature"])
		}
	}
	return failf(NoDate, "a signed request requires a valid X-Amz-Date or Date header")
}

func (c *claim) parseQuery() *Error {
	q := c.query
	if q.Has("AWSAccessKeyId") { // Signature Version 2: a node without logins accepts it until it expires
		if end, err := strconv.ParseInt(q.Get("Expires"), 10, 64); err == nil {
			c.expires = time.Unix(end, 0).UTC()
		}
		return unsupported()
	}
	for _, name := range []string{"Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature"} {
		if len(q["X-Amz-"+name]) != 1 {
			return failf(Malformed, "a presigned URL requires the parameter X-Amz-%s, once", name)
		}
	}
	if q.Get("X-Amz-Algorithm") != algorithm {
		return unsupported()
	}
	var err error
	if c.time, err = time.Parse(timeLayout, q.Get("X-Amz-Date")); err != nil {
		return failf(Malformed, "X-Amz-Date must have the format yyyyMMddTHHmmssZ")
	}
	const most = int(MaxExpires / time.Second)
	seconds, err := strconv.Atoi(q.Get("X-Amz-Expires"))
	if err != nil || seconds < -most || seconds > most { // a negative life has expired
		return failf(Malformed, "X-Amz-Expires must be a number of seconds from 0 to %d, which is a week", most)
	}
	c.expires = c.time.Add(time.Duration(seconds) * time.Second)
	return c.parseParts(q.Get("X-Amz-Credential"), q.Get("X-Amz-SignedHeaders"), q.Get("X-Amz-Signature"))
}

// parseParts reads the parts that both kinds of signature have. The request's time must have been read.
func (c *claim) parseParts(credential, headers, signature string) *Error {
	scope := strings.Split(credential, "/")
	if len(scope) != 5 || scope[4] != terminator {
		return failf(Malformed, "the credential must have the form KEY/YYYYMMDD/REGION/SERVICE/%s", terminator)
	}
	c.keyID, c.day, c.region, c.service = scope[0], scope[1], scope[2], scope[3]
	c.headers, c.signature = strings.Split(headers, ";"), signature
	for i := 1; i < len(c.headers); i++ {
		if c.headers[i-1] >= c.headers[i] { // a name that is repeated would also multiply the text to hash
			return failf(Malformed, "the signed headers must be sorted, and each must be named once")
		}
	}
	if headers != strings.ToLower(headers) {
		return failf(Malformed, "the names of the signed headers must be in lower case")
	}
	if day := c.time.Format(dayLayout); c.day != day {
		return failf(WrongScope, "the credential is scoped to the day %q, but the request is dated %s", c.day, day)
	}
	return nil
}
