package httpapi

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file has the routes that InfluxDB's clients write to. Statuses, members and headers are InfluxDB's.

const (
	// maxLinesBytes bounds a body of line protocol, before and after decompression.
	maxLinesBytes = 32 << 20
	// influxVersion is the release of InfluxDB that has the same routes for writes. Clients parse it.
	influxVersion = "1.8.10"
	// WarningHeader says what looks wrong about points that were written. The response has no body for that.
	WarningHeader = "Nodedb-Warning"
)

// maxPooledLines is the largest buffer of a body that is used again.
var maxPooledLines = sizes.Vary("httpapi.maxPooledLines", 8<<20, 256)

// InfluxError is an error as InfluxDB's clients read it: those of version 1 read Error, and later ones the other two.
type InfluxError struct {
	Error   string `json:"error"`
	Code    string `json:"code"`
	Message string `json:"message"`
}

// InfluxHealth is what /health answers.
type InfluxHealth struct {
	Name    string `json:"name"`
	Message string `json:"message"`
	Status  string `json:"status" doc:"pass or fail"`
	Version string `json:"version"`
}

const influxQueryPath = "/query"

// levelParameter declares what levelOfPoints reads.
var levelParameter = Text("consistency", "the consistency level")

func (s *Server) influxRoutes() []ownRoute {
	failures := JSON(InfluxError{})
	write := func(r Route) ownRoute {
		r.Method, r.Errors, r.failures = http.MethodPost, []int{413, 415}, failures
		r.RawBody = plainText("line protocol")
		r.headers = []Parameter{Text("Content-Encoding", "the body's compression").OneOf("gzip", "identity")}
		units := slices.Sorted(maps.Keys(precisions))[1:] // without the empty one
		r.Parameters = append(r.Parameters, Text("keyspace", "write to this keyspace, whatever the database"),
			Text("precision", "the unit of the timestamps (default ns)").OneOf(units...), levelParameter)
		return ownRoute{r, s.limited(s.writeLines)}
	}
	statement := []Parameter{Text("q", "the statement")}
	return []ownRoute{
		write(Route{
			Path: "/write", ID: "influx-write", Summary: "Write points in InfluxDB's line protocol",
			Description: "Creates the keyspace, tables and columns if the role may. After a 400, the good lines are written.",
			Parameters:  []Parameter{Text("db", "the database"), Text("rp", "the retention policy")},
		}),
		write(Route{
			Path: "/api/v2/write", ID: "influx-write-v2", Summary: "Write points as clients of InfluxDB 2 do",
			Description: "The same as /write, with bucket instead of db.",
			Parameters:  []Parameter{Text("bucket", "DATABASE or DATABASE/POLICY")},
		}),
		{Route{
			Method: http.MethodPost, Path: influxQueryPath, ID: "influx-query",
			Summary:    "Run InfluxQL's CREATE DATABASE, which Telegraf sends",
			Parameters: statement, RawBody: Media{urlencodedType: formFields{fields: statement}}, OptionalBody: true,
			Answer: map[string]any{}, failures: failures,
		}, s.limited(s.influxQuery)},
		{Route{
			Method: http.MethodGet, Path: "/ping", ID: "influx-ping", Summary: "Readiness probe of InfluxDB's clients",
			failures: failures,
		}, s.ping},
		{Route{
			Method: http.MethodGet, Path: "/health", ID: "influx-health", Summary: "Health check of InfluxDB's clients",
			Answer: InfluxHealth{}, failures: JSON(InfluxHealth{}),
		}, s.health},
	}
}

func isInfluxWrite(path string) bool { return path == "/write" || path == "/api/v2/write" }

// isInflux reports whether a path accepts InfluxDB's ways to log in.
func isInflux(path string) bool { return isInfluxWrite(path) || path == influxQueryPath }

// influxCredentials returns a request with the Authorization header that the other routes expect. InfluxDB's clients
// send "Token USER:PASSWORD", "Token TOKEN", or the parameters u and p.
func influxCredentials(r *http.Request) *http.Request {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	user, password, isPair := strings.Cut(token, ":")
	switch q := r.URL.Query(); {
	case strings.EqualFold(scheme, "Token"):
	case scheme == "" && q.Has("u"):
		user, password, isPair = q.Get("u"), q.Get("p"), true
	default:
		return r
	}
	r = r.Clone(r.Context())
	if r.Header.Set("Authorization", "Bearer "+token); isPair {
		r.SetBasicAuth(user, password)
	}
	return r
}

var influxCodes = map[int]string{
	http.StatusUnauthorized: "unauthorized", http.StatusForbidden: "forbidden", http.StatusServiceUnavailable: "unavailable",
	http.StatusRequestEntityTooLarge: "request too large", http.StatusUnsupportedMediaType: "unsupported media type",
}

// refuseInflux answers a problem as InfluxDB would. The request's body may be unread.
func (s *Server) refuseInflux(w http.ResponseWriter, p *Problem) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.opts.HeaderTimeout)) // a test's recorder has none
	outcomeOf(w).fail(p)
	body, err := marshal(InfluxError{p.Detail, cmp.Or(influxCodes[p.Status], "invalid"), p.Detail})
	if err != nil {
		panic(err) // strings only
	}
	if p.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfter)
	}
	answer(w, p.Status, jsonType, body)
}

// ingestProblem gives an error the status that a sender of points expects.
func ingestProblem(err error) *Problem {
	p := problemOf(err)
	p.Status = ingest.Status(err)
	return p
}

// levelOfPoints returns the consistency level that a request's parameter names, or the server's.
func (s *Server) levelOfPoints(r *http.Request) (consistency.Level, *Problem) {
	name := r.URL.Query().Get("consistency")
	if name == "" {
		return s.opts.Consistency, nil
	}
	level, err := consistency.ParseLevel(name)
	if err != nil || level.IsSerial() {
		return 0, invalidf("invalid consistency %q: use any, one, local_one, local_quorum, quorum, each_quorum or all", name)
	}
	return level, nil
}

var precisions = map[string]time.Duration{
	"": time.Nanosecond, "n": time.Nanosecond, "ns": time.Nanosecond, "u": time.Microsecond, "us": time.Microsecond,
	"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour,
}

// linesTarget reads the parameters of a write. A retention policy other than the default gets a keyspace of its own.
func (s *Server) linesTarget(r *http.Request) (target ingest.Target, precision time.Duration, p *Problem) {
	q, parameter := r.URL.Query(), "db"
	database, policy := q.Get("db"), q.Get("rp")
	if r.URL.Path != "/write" {
		parameter = "bucket"
		database, policy, _ = strings.Cut(q.Get("bucket"), "/")
	}
	if database == "" && q.Get("keyspace") == "" {
		return target, 0, invalidf("database is required: name a keyspace in the parameter %s", parameter)
	}
	precision, ok := precisions[q.Get("precision")]
	if !ok {
		return target, 0, invalidf("invalid precision %q: use ns, us, ms, s, m or h", q.Get("precision"))
	}
	if target = (ingest.Target{Keyspace: ingest.Name(q.Get("keyspace")), Unit: time.Nanosecond}); target.Keyspace == "" {
		source, claims := ingest.SourceOf(database, policy), false
		if target.Keyspace, claims = s.opts.Ingest.KeyspaceOf(source); claims {
			target.Source = source
		} else {
			target.Sharer = source
		}
	}
	target.Level, p = s.levelOfPoints(r)
	return target, precision, p
}

func (s *Server) writeLines(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Influxdb-Version", influxVersion)
	if p := s.takeLines(w, r); p != nil {
		s.refuseInflux(w, p)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

var linesBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (s *Server) takeLines(w http.ResponseWriter, r *http.Request) *Problem {
	target, precision, p := s.linesTarget(r)
	if p != nil {
		return p
	}
	points, err := s.opts.Ingest.Begin(r.Context(), session(r, ""), target)
	if err != nil {
		return ingestProblem(err)
	}
	defer points.Close()
	body := linesBuffers.Get().(*bytes.Buffer)
	defer func() {
		buffers.Spoil(body.Bytes())
		if body.Reset(); body.Cap() <= maxPooledLines {
			linesBuffers.Put(body)
		}
	}()
	if p := s.readLines(w, r, body); p != nil {
		return p
	}
	if err := points.AddLines(body.Bytes(), precision); err != nil {
		return ingestProblem(err)
	}
	res, err := points.Commit()
	if res.Warning != "" && res.Written > 0 {
		w.Header().Set(WarningHeader, res.Warning)
		if minute := time.Now().Unix() / 60; s.warnedOfPoints.Swap(minute) != minute {
			s.opts.Logger.Warn("points of line protocol look wrong", "why", res.Warning, "keyspace", target.Keyspace, "client", r.RemoteAddr)
		}
	}
	switch {
	case err != nil:
		return ingestProblem(err)
	case res.Rejected == 0:
		return nil
	case res.Written == 0 && res.Denied:
		return newProblem(http.StatusForbidden, wire.CodeUnauthorized, strings.Join(res.Reasons, "\n"))
	}
	return invalidf("partial write: %s\ndropped=%d written=%d", strings.Join(res.Reasons, "\n"), res.Rejected, res.Written)
}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}

// readLines reads a whole body, so that nothing of a broken or oversized one is written.
func (s *Server) readLines(w http.ResponseWriter, r *http.Request, into *bytes.Buffer) *Problem {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(s.opts.BodyTimeout)) // a test's recorder has none
	var err error
	body := http.MaxBytesReader(w, r.Body, maxLinesBytes)
	switch encoding := strings.ToLower(r.Header.Get("Content-Encoding")); encoding {
	case "", "identity":
	case "gzip":
		z := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(z)
		err = z.Reset(body)
		body = http.MaxBytesReader(w, io.NopCloser(z), maxLinesBytes)
	default:
		return problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol, "unsupported Content-Encoding %q: use gzip or none", encoding)
	}
	if err == nil {
		_, err = into.ReadFrom(chargedReader{body, meterOf(r)})
	}
	switch _, tooLong := errors.AsType[*http.MaxBytesError](err); {
	case err == nil:
		_ = control.SetReadDeadline(time.Time{})
		return nil
	case tooLong:
		return problemf(http.StatusRequestEntityTooLarge, wire.CodeInvalid,
			"the body has more than %d MiB of line protocol; nothing was written. Send smaller batches", maxLinesBytes>>20)
	case errors.Is(err, budget.ErrLimit), errors.Is(err, budget.ErrBusy):
		return ingestProblem(ingest.MemoryError(err))
	case errors.Is(err, os.ErrDeadlineExceeded):
		return problemf(http.StatusServiceUnavailable, wire.CodeProtocol, "the body did not arrive within %v", s.opts.BodyTimeout)
	}
	return invalidf("cannot read the body; nothing was written: %v", err)
}

// chargedReader charges for what is read into a buffer that doubles.
type chargedReader struct {
	io.Reader
	meter *budget.Meter
}

func (r chargedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	return n, cmp.Or(r.meter.Charge(2*n), err)
}

var createDatabase = regexp.MustCompile(`(?i)^\s*CREATE\s+DATABASE\s+(?:(\w+)|"([^"\\]+)")\s*;?\s*$`)

func (s *Server) influxQuery(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Influxdb-Version", influxVersion)
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.opts.BodyTimeout)) // a test's recorder has none
	r.Body = http.MaxBytesReader(w, r.Body, maxHeader)
	names := createDatabase.FindStringSubmatch(r.FormValue("q"))
	if names == nil || r.Method != http.MethodPost {
		s.refuseInflux(w, invalidf("InfluxQL is not supported, except for CREATE DATABASE name in a POST. "+
			"Query with SQL at /v1/query, and set retention with ALTER TABLE … WITH series = {'keep': '30d'}"))
		return
	}
	keyspace, _ := s.opts.Ingest.KeyspaceOf(ingest.Source{Database: names[1] + names[2]})
	if err := s.opts.Ingest.CreateKeyspace(r.Context(), session(r, ""), keyspace); err != nil {
		s.refuseInflux(w, ingestProblem(err))
		return
	}
	answer(w, http.StatusOK, jsonType, []byte(`{"results":[{"statement_id":0}]}`))
}

func (s *Server) unready() error {
	if s.opts.Ready == nil {
		return nil
	}
	return s.opts.Ready()
}

func (s *Server) ping(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Influxdb-Version", influxVersion)
	w.Header().Set("X-Influxdb-Build", "nodedb")
	if err := s.unready(); err != nil {
		s.refuseInflux(w, problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping, "not ready: %v", err))
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (s *Server) health(w http.ResponseWriter, _ *http.Request) {
	status, h := http.StatusOK, InfluxHealth{"nodedb", "ready for writes", "pass", influxVersion}
	if err := s.unready(); err != nil {
		status, h.Status, h.Message = http.StatusServiceUnavailable, "fail", "not ready: "+err.Error()
	}
	body, err := marshal(h)
	if err != nil {
		panic(err) // strings only
	}
	answer(w, status, jsonType, body)
}
