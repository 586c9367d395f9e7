package httpapi

import (
	"bytes"
	"errors"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/server/prometheus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// This file serves the routes of package prometheus. Statuses and bodies are Prometheus'.

const (
	remoteWritePath = "/api/v1/write"
	plainType       = "text/plain; charset=utf-8"
	urlencodedType  = "application/x-www-form-urlencoded"
	protobufType    = "application/x-protobuf"
	// maxFormBytes bounds the posted parameters of a query, in which a character may take three bytes.
	maxFormBytes = 4 * prometheus.MaxQueryBytes
)

// PrometheusResponse is the body of each response of Prometheus' API.
type PrometheusResponse struct {
	Status    string   `json:"status" doc:"success or error"`
	Data      any      `json:"data,omitempty"`
	ErrorType string   `json:"errorType,omitempty"`
	Error     string   `json:"error,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
	Infos     []string `json:"infos,omitempty"`
}

func isPromQL(path string) bool {
	return strings.HasPrefix(path, "/api/v1/") && path != remoteWritePath
}

// promTarget are the parameters that nodedb adds to Prometheus'. They must be in the URL.
var promTarget = []Parameter{Text("keyspace", "the keyspace of the samples"), levelParameter}

// promParameter declares one of the parameters that an endpoint names.
func promParameter(e *prometheus.Endpoint, name string) Parameter {
	p := Text(name, "")
	switch name {
	case "query":
		p.Doc, p.required = "an expression in PromQL", true
	case "match[]":
		p = Repeated(name, "a series selector")
		p.required = e.ID == "promSeries"
	case "time", "start", "end":
		p.Doc, p.required = "RFC 3339 or Unix seconds", slices.Contains(e.Parameters, "step")
	case "step", "timeout", "lookback_delta":
		p.Doc, p.required = "a duration or seconds", name == "step"
	case "limit", "limit_per_metric":
		p = Text(name, "the most results").Integers(0, NoMaximum)
	case "metric":
		p.Doc = "selects a metric"
	}
	return p
}

func (s *Server) prometheusRoutes() []ownRoute {
	text := plainText("a message")
	healthy := func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, plainType, []byte("nodedb is Healthy.\n"))
	}
	all := []ownRoute{
		{Route{
			Method: http.MethodPost, Path: remoteWritePath, ID: "promWrite",
			Summary:     "Write samples by Prometheus' remote write 1.0",
			Description: "Creates the keyspace and tables if the role may. After a 400 for some samples, the others are written.",
			Parameters:  promTarget, Errors: []int{413, 415}, failures: text,
			RawBody: Media{protobufType: rawBytes("a prometheus.WriteRequest, compressed by Snappy")},
			headers: []Parameter{Text("Content-Encoding", "the body's compression").OneOf("snappy")},
		}, s.limited(s.remoteWrite)},
		{Route{
			Method: http.MethodGet, Path: "/-/healthy", ID: "promHealthy", Summary: "Liveness probe of Prometheus' clients",
			Answers: text, Answer: Health{}, // the latter is that of Starting
		}, healthy},
		{Route{
			Method: http.MethodGet, Path: "/-/ready", ID: "promReady", Summary: "Readiness probe of Prometheus' clients",
			Answers: text, failures: text,
		}, s.promReady},
	}
	for i := range prometheus.Endpoints {
		e := &prometheus.Endpoints[i]
		route := Route{
			Method: http.MethodGet, Path: e.Path, ID: e.ID, Summary: e.Summary, Parameters: slices.Clone(promTarget),
			Answer: PrometheusResponse{}, Errors: []int{422}, failures: JSON(PrometheusResponse{}), alsoPosted: e.Posted,
		}
		for _, name := range e.Parameters {
			route.Parameters = append(route.Parameters, promParameter(e, name))
		}
		all = append(all, ownRoute{route, s.limited(func(w http.ResponseWriter, r *http.Request) { s.promQL(w, r, e) })})
	}
	return all
}

// asForm returns the POST of a route that is alsoPosted.
func (r *Route) asForm() *Route {
	post, fields := *r, r.Parameters[len(promTarget):]
	post.Method, post.ID, post.Description = http.MethodPost, r.ID+"Form", "Prometheus' parameters are in a form."
	post.Parameters, post.RawBody = promTarget, Media{urlencodedType: formFields{fields: fields}}
	post.OptionalBody = !slices.ContainsFunc(fields, func(p Parameter) bool { return p.required })
	return &post
}

func (s *Server) promReady(w http.ResponseWriter, _ *http.Request) {
	if err := s.unready(); err != nil {
		answer(w, http.StatusServiceUnavailable, plainType, []byte("nodedb is not ready: "+err.Error()+"\n"))
		return
	}
	answer(w, http.StatusOK, plainType, []byte("nodedb is Ready.\n"))
}

func (s *Server) promQL(w http.ResponseWriter, r *http.Request, e *prometheus.Endpoint) {
	outcomeOf(w).operation = metrics.OpPromQL
	control := http.NewResponseController(w)
	// The deadline also ends the wait for a body that is refused unread. A test's recorder has none.
	_ = control.SetReadDeadline(time.Now().Add(s.opts.BodyTimeout))
	var body []byte
	var err error
	level, p := s.levelOfPoints(r)
	if p != nil {
		err = wire.Errorf(wire.CodeSyntax, "%s", p.Detail)
	} else {
		body, err = e.Answer(r.Context(), s.opts.PromQL, &prometheus.Request{
			Session: session(r, ""), Keyspace: r.URL.Query().Get("keyspace"), Level: level, Label: r.PathValue("name"),
			Form: func() (url.Values, error) { return readForm(w, r) },
		})
	}
	status := http.StatusOK
	if err != nil {
		outcomeOf(w).fail(problemOf(err))
		status, body = prometheus.Failure(err)
	}
	_ = control.SetWriteDeadline(time.Now().Add(s.opts.WriteTimeout))
	answer(w, status, jsonType, body)
}

// readForm returns the parameters of the URL and of a posted form.
func readForm(w http.ResponseWriter, r *http.Request) (url.Values, error) {
	if err := meterOf(r).Charge(bodyCopies * int(min(uint64(r.ContentLength), maxFormBytes))); err != nil {
		return nil, plan.MemoryError(err)
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if err := r.ParseForm(); err != nil {
		return nil, wire.Errorf(wire.CodeSyntax, "cannot read the parameters, of which %d bytes are allowed: %v", maxFormBytes, err)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // it would cancel the request
	for _, name := range []string{"keyspace", "consistency"} {
		if r.PostForm.Has(name) && r.PostForm.Get(name) != r.URL.Query().Get(name) {
			return nil, wire.Errorf(wire.CodeSyntax, "the parameter %s must be in the URL, and not in the form", name)
		}
	}
	return r.Form, nil
}

// remoteWrite answers errors as plain text, which senders put into their logs.
func (s *Server) remoteWrite(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.opts.BodyTimeout)) // a test's recorder has none
	p := s.takeSamples(w, r)
	if p == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	outcomeOf(w).fail(p)
	if p.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfter)
	}
	answer(w, p.Status, plainType, []byte(p.Detail+"\n"))
}

func (s *Server) takeSamples(w http.ResponseWriter, r *http.Request) *Problem {
	level, p := s.levelOfPoints(r)
	if p != nil {
		return p
	}
	points, err := s.opts.Ingest.Begin(r.Context(), session(r, ""), prometheus.Target(r.URL.Query().Get("keyspace"), level))
	if err != nil {
		return ingestProblem(err)
	}
	defer points.Close()
	if p := checkRemoteWrite(r.Header); p != nil {
		return p
	}
	var body bytes.Buffer
	if _, err = body.ReadFrom(chargedReader{http.MaxBytesReader(w, r.Body, prometheus.MaxWriteBytes), meterOf(r)}); err != nil {
		return bodyProblem(err)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // it would cancel the request
	if err := prometheus.Write(r.Context(), points, body.Bytes()); errors.Is(err, prometheus.ErrTooLarge) {
		return bodyProblem(err)
	} else if err != nil {
		return ingestProblem(err)
	}
	res, err := points.Commit()
	switch reasons := strings.Join(res.Reasons, "; "); { // Prometheus logs only the first line
	case err != nil:
		return ingestProblem(err)
	case res.Rejected == 0:
		return nil
	case res.Written == 0 && res.Denied:
		return newProblem(http.StatusForbidden, wire.CodeUnauthorized, reasons)
	default:
		return invalidf("%d rejected, %d written: %s", res.Rejected, res.Written, reasons)
	}
}

// checkRemoteWrite refuses other messages and encodings than those of version 1.0, with the status that tells a sender
// of version 2.0 to go back to it. Old senders may send neither header.
func checkRemoteWrite(h http.Header) *Problem {
	if given := h.Get("Content-Type"); given != "" {
		kind, parameters, err := mime.ParseMediaType(given)
		if message, named := parameters["proto"]; err != nil || kind != protobufType || named && message != "prometheus.WriteRequest" {
			return problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol, "unsupported Content-Type %.100q: send remote "+
				"write 1.0, as %s (protobuf_message: prometheus.WriteRequest)", given, protobufType)
		}
	}
	if given := h.Get("Content-Encoding"); given != "" && !strings.EqualFold(given, "snappy") {
		return problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol, "unsupported Content-Encoding %.100q: use snappy", given)
	}
	return nil
}

// bodyProblem is about a remote write whose body was not read whole. Unless it is too large, the sender should repeat it.
func bodyProblem(err error) *Problem {
	switch _, tooLong := errors.AsType[*http.MaxBytesError](err); {
	case tooLong, errors.Is(err, prometheus.ErrTooLarge):
		return newProblem(http.StatusRequestEntityTooLarge, wire.CodeInvalid, prometheus.ErrTooLarge.Error())
	case errors.Is(err, budget.ErrLimit), errors.Is(err, budget.ErrBusy):
		return ingestProblem(ingest.MemoryError(err))
	case errors.Is(err, os.ErrDeadlineExceeded):
		return problemf(http.StatusServiceUnavailable, wire.CodeProtocol, "the body did not arrive in time")
	}
	return problemf(http.StatusServiceUnavailable, wire.CodeProtocol, "cannot read the body: %v", err)
}
