package httpapi

import "testing"

func TestStatementWithoutJSON(t *testing.T) {
	s := realServer(t)
	s.opts.Origins = []string{appOrigin}
	const statement = "SELECT key FROM system.local"
	for _, c := range []struct {
		body    string
		headers []string
		status  int
	}{
		{statement, []string{"Content-Type", urlencodedType}, 200},
		{"\ufeff-- a + b = 100%\n" + statement, []string{"Content-Type", "text/plain; charset=utf-8"}, 200},
		{statement, []string{"Content-Type", ""}, 200},
		{statement + " -- the rowWHERE key = 'x'", []string{"Content-Type", urlencodedType}, 400},
		{statement + " // it's the rowWHERE key = 'x'", []string{"Content-Type", urlencodedType}, 400},
		{statement + "WHERE key = 'x'", []string{"Content-Type", urlencodedType}, 400},
		{statement + " -- the row\n", []string{"Content-Type", urlencodedType}, 200},
		{statement + " -- the row", []string{"Content-Type", textType}, 200},
		{statement + " /* -- */ WHERE key IN ('--', $$//$$)", []string{"Content-Type", urlencodedType}, 200},
		{statement + " WHERE key = '\xff'", []string{"Content-Type", urlencodedType}, 400},
		{statement, []string{"Content-Type", jsonType}, 400},
		{`{"cql": "` + statement + `"}`, []string{"Content-Type", textType}, 415},
		{statement, []string{"Content-Type", textType, "Origin", "https://other.test", "Sec-Fetch-Site", "cross-site"}, 403},
		{statement, []string{"Content-Type", textType, "Origin", appOrigin, "Sec-Fetch-Site", "cross-site"}, 415},
		{statement, []string{"Content-Type", textType, "Sec-Fetch-Site", "same-origin"}, 415},
		{statement, []string{"Content-Type", textType, "User-Agent", "Mozilla/5.0 (a browser that sends no Origin)"}, 415},
		{statement, []string{"Content-Type", sqlType, "Origin", "https://other.test", "Sec-Fetch-Site", "cross-site"}, 403},
		{statement, []string{"Content-Type", sqlType, "Origin", appOrigin, "Sec-Fetch-Site", "cross-site"}, 200},
	} {
		if w := do(s, "POST", "/v1/query", c.body, c.headers...); w.Code != c.status {
			t.Errorf("%q with %q: %d %s, want %d", c.body, c.headers, w.Code, w.Body, c.status)
		}
	}
	if w := do(s, "POST", "/v1/batch", statement, "Content-Type", textType); w.Code != 415 {
		t.Errorf("a batch: %d %s", w.Code, w.Body)
	}
}
