package node_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

const corsRules = `<CORSConfiguration><CORSRule><AllowedOrigin>https://*.shop.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod>
	<AllowedMethod>PUT</AllowedMethod><AllowedMethod>DELETE</AllowedMethod><AllowedHeader>Content-*</AllowedHeader>
	<ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule></CORSConfiguration>`

func TestS3CORS(t *testing.T) {
	c, _ := openS3(t)
	const origin, put = "Origin: https://www.shop.example", "Access-Control-Request-Method: PUT"
	c.want("404 NoSuchCORSConfiguration", "GET /b-1?cors", "")
	c.want("403 AccessForbidden", "OPTIONS /b-1/k", "", origin, put)
	c.want("400 InvalidRequest", "PUT /b-1?cors", strings.Replace(corsRules, "DELETE", "PATCH", 1))
	c.want("400 InvalidRequest", "PUT /b-1?cors", "")
	c.want("200", "PUT /b-1?cors", corsRules)
	c.want("200", "PUT /b-1?cors", c.want("200", "GET /b-1?cors", "").body)
	c.want("200", "PUT /b-2", "")
	c.want("200", "PUT /b-2/secret", "secret")

	asked := c.want("200", "OPTIONS /b-1/k", "", origin, put, "Access-Control-Request-Headers: content-type, Content-MD5").header
	for name, want := range map[string]string{
		"Allow-Origin": "https://www.shop.example", "Allow-Headers": "content-type, content-md5", "Max-Age": "60", "Expose-Headers": "ETag",
	} {
		if got := asked.Get("Access-Control-" + name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	c.want("403 AccessForbidden", "OPTIONS /b-1/k", "", origin, put, "Access-Control-Request-Headers: content-type, x-amz-meta-a")
	c.want("403 AccessForbidden", "OPTIONS /b-1/k", "", origin, "Access-Control-Request-Method: POST")
	c.want("403 AccessForbidden", "OPTIONS /none/k", "", origin, put)
	c.want("200", "PUT /b-1/k", "from a page", origin)
	if h := c.want("404 NoSuchKey", "GET /b-1/none", "", origin).header; h.Get("Access-Control-Allow-Origin") == "" {
		t.Errorf("a page cannot read an error: %v", h)
	}
	if h := c.want("200", "GET /b-1/k", "").header; h.Get("Access-Control-Allow-Origin") != "" || !strings.Contains(h.Get("Vary"), "Origin") {
		t.Errorf("without an origin: %v", h)
	}
	for _, hostile := range []string{"https://www.shop.example.evil.example", "https://evilshop.example", "http://www.shop.example", "null", "*"} {
		c.want("403 AccessForbidden", "OPTIONS /b-1/k", "", "Origin: "+hostile, put)
		if h := c.want("403 AccessDenied", "GET /b-1/k", "", "Origin: "+hostile).header; h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s gets %v", hostile, h)
		}
	}
	for _, route := range []string{"GET /", "GET /b-2/secret", "DELETE /b-1", "DELETE /b-1?cors", "PUT /b-1?lifecycle", "PUT /b-1", "PUT /b-3"} {
		c.want("403 AccessDenied", route, "", origin)
	}
	c.want("403 AccessDenied", "PUT /b-1/k", "", origin, "X-Amz-Copy-Source: b-2/secret")
	c.want("204", "DELETE /b-1?cors", "")
	c.want("403 AccessDenied", "GET /b-1/k", "", origin)
}

func TestS3LifecycleRulesAreKeptOrRefused(t *testing.T) {
	c, _ := openS3(t)
	document := func(rule string) string {
		return "<LifecycleConfiguration><Rule><ID>a b</ID>" + rule + "</Rule></LifecycleConfiguration>"
	}
	const enabled, days = "<Status>Enabled</Status>", "<Expiration><Days>2</Days></Expiration>"
	for _, rule := range []string{
		"<Prefix>a</Prefix>" + enabled + days, "<Filter></Filter><Status>Disabled</Status>" + days,
		"<Filter><And><Prefix>a</Prefix><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></And></Filter>" + enabled + days,
		"<Filter><Prefix>&lt;é</Prefix></Filter>" + enabled + "<Expiration><Date>2100-01-01T00:00:00Z</Date></Expiration>" +
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
		"<Filter><Prefix></Prefix></Filter>" + enabled + days,
	} {
		c.want("200", "PUT /b-1?lifecycle", document(rule))
		if got := c.want("200", "GET /b-1?lifecycle", "").body; !strings.Contains(got, "<Rule><ID>a b</ID>"+rule+"</Rule>") {
			t.Errorf("%s comes back as %s", rule, got)
		}
	}
	for rule, outcome := range map[string]string{
		"<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>" + enabled + days:            "501 NotImplemented",
		"<Filter><And><Tag><Key>a</Key><Value>b</Value></Tag></And></Filter>" + enabled + days: "501 NotImplemented",
		"<Filter/>" + enabled + "<Transition><Days>1</Days></Transition>":                      "501 NotImplemented",
		"<Filter><Prefix>a</Prefix><And/></Filter>" + enabled + days:                           "400 MalformedXML",
		"<Filter/>" + enabled + "<Expiration><Days>0</Days></Expiration>":                      "400 InvalidArgument",
		"<Filter/>" + enabled + "<Expiration><Date>2100-01-01T01:00:00Z</Date></Expiration>":   "400 InvalidArgument",
		"<Filter/>" + enabled: "400 InvalidArgument", "<Filter/>" + days: "400 MalformedXML", enabled + days: "400 MalformedXML",
	} {
		c.want(outcome, "PUT /b-1?lifecycle", document(rule))
	}
	for _, route := range []string{"PUT /b-1/k", "HEAD /b-1/k"} {
		if got := c.want("200", route, "").header.Get("X-Amz-Expiration"); !strings.HasSuffix(got, `00:00:00 GMT", rule-id="a%20b"`) {
			t.Errorf("%s: the expiry is %q", route, got)
		}
	}
	c.want("204", "DELETE /b-1?lifecycle", "")
	c.want("404 NoSuchLifecycleConfiguration", "GET /b-1?lifecycle", "")
}

func TestS3BucketsKeepTheirTags(t *testing.T) {
	c, _ := openS3(t)
	const tag = "<Tag><Key>team</Key><Value>it&#39;s é</Value></Tag>"
	c.want("404 NoSuchTagSet", "GET /b-1?tagging", "")
	c.want("400 InvalidTag", "PUT /b-1?tagging", "<Tagging><TagSet>"+tag+tag+"</TagSet></Tagging>")
	c.want("204", "PUT /b-1?tagging", "<Tagging><TagSet>"+tag+"</TagSet></Tagging>")
	c.want("200", "PUT /b-2", "<CreateBucketConfiguration><Tags>"+tag+"</Tags></CreateBucketConfiguration>")
	for _, bucket := range []string{"/b-1", "/b-2"} {
		if got := c.want("200", "GET "+bucket+"?tagging", "").body; !strings.Contains(got, "<TagSet>"+tag+"</TagSet>") {
			t.Errorf("%s has the tags %s", bucket, got)
		}
		c.want("204", "DELETE "+bucket+"?tagging", "")
		c.want("404 NoSuchTagSet", "GET "+bucket+"?tagging", "")
	}
}

func TestAccessKeysAreRotated(t *testing.T) {
	s := startSecuredS3(t, "127.72.1.1")
	s.run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true")
	web := &s3Client{t: t, host: at(s.address, httpPort)}
	as := func(role string) string { return "Authorization: " + basic(role, role) }
	first, second := s.key("owner"), httpapi.AccessKey{}
	if err := json.Unmarshal([]byte(web.want("200", "POST /v1/access-key?new=true", "", as("owner")).body), &second); err != nil {
		t.Fatal(err)
	}
	old, current := s.signing(first, 0), s.signing(second, 0)
	old.want("200", "PUT /b-1", "")
	current.want("200", "PUT /b-1/k", "")
	list := web.want("200", "GET /v1/access-keys", "", as("owner")).body
	if !strings.Contains(list, first.ID) || !strings.Contains(list, second.ID) || strings.Contains(list, second.Secret) || s.key("owner") != second {
		t.Errorf("the keys %v and %v are listed as %s", first, second, list)
	}
	web.want("403", "DELETE /v1/access-keys/"+first.ID, "", as("ann"))
	web.want("200", "DELETE /v1/access-keys/"+first.ID, "", as("owner"))
	web.want("400", "DELETE /v1/access-keys/"+first.ID, "", as("owner"))
	web.want("400", "POST /v1/query", `{"cql": "ALTER ROLE owner WITH OPTIONS = {'add_access_keys': '0'}"}`, as("owner"))
	old.want("403 InvalidAccessKeyId", "GET /b-1/k", "")
	current.want("200", "GET /b-1/k", "")
	for range 9 {
		web.want("200", "POST /v1/access-key?new=true", "", as("owner"))
	}
	web.want("400", "POST /v1/access-key?new=true", "", as("owner"))
	s.run("ALTER ROLE owner WITH PASSWORD = 'owner'")
	current.want("403 InvalidAccessKeyId", "GET /b-1/k", "")
	s.signing(s.key("owner"), 0).want("200", "GET /b-1/k", "")
	web.want("200", "DELETE /v1/access-keys/"+s.key("owner").ID, "", as("owner"))
	if status := postAs(t, s.address, "/v1/access-key", basic("owner", "owner"), new(any)); status != http.StatusBadRequest {
		t.Errorf("a role without keys gets status %d", status)
	}
}
