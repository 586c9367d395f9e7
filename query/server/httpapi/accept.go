package httpapi

import (
	"mime"
	"net/http"
	"strconv"
	"strings"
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

// acceptable has the q-values of the media ranges in an Accept header.
type acceptable map[string]float64

func acceptableTo(r *http.Request) acceptable {
	all := r.Header.Values("Accept")
	if len(all) == 0 {
		return acceptable{"*/*": 1}
	}
	a := acceptable{}
	for part := range strings.SplitSeq(strings.Join(all, ","), ",") {
		kind, parameters, err := mime.ParseMediaType(strings.TrimSpace(part))
		if err != nil {
			continue
		}
		if kind == "application/ndjson" || kind == "application/jsonl" {
			kind = ndjsonType
		}
		q, err := strconv.ParseFloat(parameters["q"], 64)
		if valid := err == nil && q >= 0 && q <= 1; !valid {
			q = 1
		}
		a[kind] = max(a[kind], q)
	}
	return a
}

// quality returns the q-value of the most specific range that covers a type, and how many wildcards that range has.
func (a acceptable) quality(mediaType string) (q float64, wildcards int) {
	group, _, _ := strings.Cut(mediaType, "/")
	for wildcards, name := range []string{mediaType, group + "/*", "*/*"} {
		if q, ok := a[name]; ok {
			return q, wildcards
		}
	}
	return 0, 0
}

// json returns the kind of JSON to send, or "". A client that names NDJSON gets it whatever its q-value, because
// existing clients may rely on getting all pages.
func (a acceptable) json() string {
	switch {
	case a[ndjsonType] > 0:
		return ndjsonType
	case a[jsonType] > 0, a["application/*"] > 0, a["*/*"] > 0:
		return jsonType
	}
	return ""
}

// prefersCSV compares CSV with JSON. JSON wins a tie, unless the client has named only CSV.
func (a acceptable) prefersCSV() bool {
	csv, csvWildcards := a.quality(csvType)
	if csvWildcards > 0 && a.json() != "" { // a client that has never named CSV expects JSON
		return false
	}
	json, jsonWildcards := a.quality(jsonType)
	return csv > a[ndjsonType] && (csv > json || csv == json && jsonWildcards > 0)
}

// negotiate returns the media type of the response, or "" if the client accepts none that the request can have.
func negotiate(r *http.Request) string {
	a := acceptableTo(r)
	if a.prefersCSV() && whyNoCSV(r) == "" {
		return csvType
	}
	return a.json()
}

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
