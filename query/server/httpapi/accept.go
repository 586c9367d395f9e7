package httpapi

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/munnerz/goautoneg"
)

// rowFormat says how the rows of a response are written.
type rowFormat struct {
	mediaType      string // jsonType, ndjsonType or csvType
	quoteBigints   bool
	escapeFormulas bool
}

// streams reports whether a response has all pages.
func (f rowFormat) streams() bool { return f.mediaType != jsonType }

func (q *QueryRequest) format(r *http.Request) rowFormat {
	return rowFormat{negotiate(r), q.BigintsAsStrings, q.EscapeFormulas}
}

func (q *BatchRequest) format() rowFormat {
	return rowFormat{mediaType: jsonType, quoteBigints: q.BigintsAsStrings}
}

// mediaRanges has the names in an Accept header that choose a media type. Among equal q-values, the first one wins.
var mediaRanges = []struct{ name, mediaType string }{
	{ndjsonType, ndjsonType}, {"application/ndjson", ndjsonType}, {"application/jsonl", ndjsonType},
	{jsonType, jsonType}, {csvType, csvType},
	{"application/*", jsonType}, {"*/*", jsonType}, {"text/*", csvType},
}

// preferredType returns the media type that Accept gives the highest q-value, or "". It doesn't call
// goautoneg.Negotiate, which accepts q=0, and lets the order of the header decide a tie.
func preferredType(r *http.Request, offersCSV bool) (preferred string) {
	header := cmp.Or(strings.Join(r.Header.Values("Accept"), ","), "*/*")
	if header == "*/*" || header == jsonType {
		return jsonType
	}
	qValues := map[string]float64{}
	for _, clause := range goautoneg.ParseAccept(strings.ToLower(header)) {
		qValues[clause.Type+"/"+clause.SubType] = clause.Q
	}
	highest := 0.0
	for _, m := range mediaRanges {
		q, named := qValues[m.mediaType] // a type's own name overrides a wildcard
		if !named {
			q = qValues[m.name]
		}
		if q > highest && (offersCSV || m.mediaType != csvType) {
			preferred, highest = m.mediaType, q
		}
	}
	return preferred
}

// negotiate returns the media type of the response, or "" if the client accepts none that the request can have.
func negotiate(r *http.Request) string { return preferredType(r, whyNoCSV(r) == "") }

// whyNoCSV says why a request cannot be answered in CSV, or returns "".
func whyNoCSV(r *http.Request) string {
	switch {
	case r.URL.Path != "/v1/query":
		return "only /v1/query returns CSV"
	case r.Header.Get(keyHeader) != "":
		return "a request with an " + keyHeader + " cannot return CSV"
	case !r.ProtoAtLeast(1, 1):
		return "CSV requires HTTP/1.1, also from a proxy, because HTTP/1.0 cannot show that a response is incomplete"
	}
	return ""
}
