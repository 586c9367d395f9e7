package s3

import (
	"encoding/xml"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has a bucket's CORS rules: the operations that set them, and the headers that they give to browsers.

type corsRule struct {
	ID            string `xml:",omitempty"`
	AllowedHeader []string
	AllowedMethod []string
	AllowedOrigin []string
	ExposeHeader  []string
	MaxAgeSeconds *int
	Unknown       unknown `xml:",any"`
}

func (r *request) putBucketCORS() error {
	var in struct {
		XMLName  xml.Name `xml:"CORSConfiguration"`
		CORSRule []corsRule
		Unknown  unknown `xml:",any"`
	}
	if err := r.readConfiguration(&in); err != nil {
		return err
	}
	rules := make([]schema.CORSRule, len(in.CORSRule))
	for i, c := range in.CORSRule {
		in.Unknown = append(in.Unknown, c.Unknown...)
		rules[i] = schema.CORSRule{
			ID: c.ID, Origins: c.AllowedOrigin, Methods: c.AllowedMethod, Headers: c.AllowedHeader,
			ExposeHeaders: c.ExposeHeader, MaxAge: c.MaxAgeSeconds,
		}
	}
	if err := in.Unknown.refuse(); err != nil {
		return err
	}
	text := schema.FormatRules(rules)
	if _, err := schema.ParseCORS(text); err != nil {
		return errorf(invalidRequest, "%v", err)
	}
	return r.setRules(schema.OptionCORS, text, http.StatusOK)
}

func (r *request) getBucketCORS() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	var out struct{ CORSRule []corsRule }
	for _, c := range r.bucket.CORS {
		out.CORSRule = append(out.CORSRule, corsRule{c.ID, c.Headers, c.Methods, c.Origins, c.ExposeHeaders, c.MaxAge, nil})
	}
	if out.CORSRule == nil {
		return errorf(noSuchCORS, "the bucket has no CORS rules")
	}
	return r.reply("CORSConfiguration", out)
}

func (r *request) deleteBucketCORS() error {
	return r.setRules(schema.OptionCORS, "", http.StatusNoContent)
}

// matchesAny reports whether a text fits one of some patterns, in which * stands for any characters.
func matchesAny(patterns []string, text string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		start, end, wild := strings.Cut(strings.ToLower(pattern), "*")
		rest, ok := strings.CutPrefix(strings.ToLower(text), start)
		return ok && (rest == "" && !wild || wild && strings.HasSuffix(rest, end))
	})
}

// allowOrigin gives the response the headers of the bucket's first rule that allows a request, and reports whether there
// is one. Errors get them too, so that the page can read those.
func (r *request) allowOrigin(method string, headers []string) bool {
	b, err := r.server.opts.Store.Bucket(r.bucketName)
	if err != nil || b.CORS == nil {
		return false
	}
	h, origin := r.w.Header(), r.Header.Get("Origin")
	h.Set("Vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method") // also without one, for caches
	at := slices.IndexFunc(b.CORS, func(c schema.CORSRule) bool {
		return matchesAny(c.Origins, origin) && slices.Contains(c.Methods, method) &&
			!slices.ContainsFunc(headers, func(name string) bool { return !matchesAny(c.Headers, name) })
	})
	if at < 0 || origin == "" {
		return false
	}
	rule := &b.CORS[at]
	if h.Set("Access-Control-Allow-Origin", "*"); !slices.Contains(rule.Origins, "*") {
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Allow-Credentials", "true")
	}
	for name, list := range map[string][]string{"Allow-Methods": rule.Methods, "Allow-Headers": headers, "Expose-Headers": rule.ExposeHeaders} {
		if len(list) > 0 {
			h.Set("Access-Control-"+name, strings.Join(list, ", "))
		}
	}
	if rule.MaxAge != nil {
		h.Set("Access-Control-Max-Age", strconv.Itoa(*rule.MaxAge))
	}
	return true
}

// preflight has no signature, so its refusal doesn't tell whether the bucket exists.
var preflight = &operation{name: "Preflight", run: func(r *request) error {
	method := r.Header.Get("Access-Control-Request-Method")
	if method == "" || r.Header.Get("Origin") == "" {
		return errorf(badRequest, "an OPTIONS request requires the headers Origin and Access-Control-Request-Method")
	}
	asked := strings.ToLower(strings.Join(r.Header.Values("Access-Control-Request-Headers"), ","))
	if !r.allowOrigin(method, strings.Fields(strings.ReplaceAll(asked, ",", " "))) {
		return errorf(accessForbidden, "no CORS rule of this bucket allows the request's origin, method and headers")
	}
	return r.sendStatus(http.StatusOK)
}}
