package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

const uploadPath = "/v1/load/{keyspace}/{table}"

// maxUpload bounds a file, which may have to be kept in a temporary one: workbooks, Parquet, zip, and what a table is made from.
const maxUpload = 16 << 30

// Loader loads an uploaded file into a table. Package query/upload implements it, and documents the methods.
type Loader interface {
	Describe() (parameters, switches []string, report any)
	Check(parameters url.Values) (create bool, err error)
	Load(ctx context.Context, s *query.Session, table string, level consistency.Level,
		parameters url.Values, file io.Reader, contentType string, spool formats.Spool) (report any, rows int64, err error)
}

// upload loads the body, or the file in a multipart form, into a table, as `nodedb load` loads a file.
func (s *Server) upload(w http.ResponseWriter, r *http.Request) {
	if p := s.admitUpload(r); p != nil {
		s.refuseUnread(w, p)
		return
	}
	control := http.NewResponseController(w)
	body := bufio.NewReader(bodyReader{http.MaxBytesReader(w, r.Body, maxUpload), control, s.opts.BodyTimeout})
	var report any
	var p *Problem
	if boundary, isForm := formBoundary(r); isForm && (boundary != "" || startsLikeForm(body)) {
		report, p = s.loadForm(w, r, multipart.NewReader(body, boundary))
	} else {
		report, p = s.loadFile(r, body, r.Header.Get("Content-Type"))
	}
	if r.Header.Get("Origin") != "" {
		// A dry run or an error leaves the body unread. A browser reads no response until it has sent the whole body, so
		// it would report only a reset connection. The load's outcome stands even if this read fails.
		_, _ = io.Copy(io.Discard, body)
	}
	_ = control.SetReadDeadline(time.Time{}) // a test's recorder has none
	if p != nil {
		refuse(w, p)
		return
	}
	answerJSON(w, report)
}

// startsLikeForm tells a form from a plain file that a client has only labelled as one.
func startsLikeForm(body *bufio.Reader) bool {
	start, err := body.Peek(2)
	return err != nil || string(start) == "--"
}

// admitUpload checks an upload's parameters and permissions.
func (s *Server) admitUpload(r *http.Request) *Problem {
	keyspace, p := s.keyspaceOf(r, r.PathValue("keyspace"))
	if p != nil {
		return p
	}
	create, err := s.opts.Loader.Check(r.URL.Query())
	if err != nil {
		return invalidf("%v", err)
	}
	if err := s.opts.Engine.AllowLoad(session(r, ""), keyspace, r.PathValue("table"), create); err != nil {
		return problemOf(err)
	}
	return nil
}

// loadForm spools the file of a form before it loads it, because a field such as dry-run may follow the file.
func (s *Server) loadForm(w http.ResponseWriter, r *http.Request, form *multipart.Reader) (report any, p *Problem) {
	file, err := s.spool()
	if err != nil {
		return nil, problemOf(err)
	}
	defer func() { _ = file.Close() }() // it is temporary
	fields, part, err := readMultipart(form, file)
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // it would cancel a long load
	switch {
	case err != nil:
		return nil, uploadProblem(fmt.Errorf("the form could not be read: %w", err), 0)
	case part == nil:
		return nil, invalidf("the form has no file; send one as curl -F file=@NAME does")
	}
	if r, p = uploadRoute(s.opts.Loader).resolve(r, fields); p == nil {
		p = s.admitUpload(r)
	}
	if p != nil {
		return nil, p
	}
	return s.loadFile(r, io.NewSectionReader(file, 0, part.size), part.contentType)
}

func (s *Server) loadFile(r *http.Request, file io.Reader, contentType string) (any, *Problem) {
	if p := s.takeUploadKey(r); p != nil {
		return nil, p
	}
	table := dbname.Table{Schema: r.PathValue("keyspace"), Name: r.PathValue("table")}
	if database, schema, qualified := strings.Cut(table.Schema, "."); qualified && r.URL.Query().Get(databaseParameter) == "" {
		table.Database, table.Schema = database, schema // as in keyspaceOf
	}
	name := table.Format(types.QuoteName)
	report, rows, err := s.opts.Loader.Load(r.Context(), session(r, ""), name, s.opts.Consistency, r.URL.Query(),
		file, contentType, s.spool)
	if err != nil {
		return nil, uploadProblem(err, rows)
	}
	return report, nil
}

// uploadProblem says how much was written before the load ended.
func uploadProblem(err error, rows int64) *Problem {
	var e *wire.Error
	p := problemOf(err)
	switch {
	case errors.As(err, &e), errors.Is(err, budget.ErrPanic):
	case errors.Is(err, budget.ErrBusy):
		p = newProblem(http.StatusServiceUnavailable, wire.CodeOverloaded, err.Error())
	default:
		p = newProblem(http.StatusBadRequest, wire.CodeInvalid, err.Error())
	}
	if rows > 0 {
		if e != nil { // The load's own text says which row has failed, and whether the upload can be repeated.
			p.Detail = err.Error()
		}
		p.Detail = fmt.Sprintf("%d rows were written. %s", rows, p.Detail)
	}
	return p
}

// bodyReader gives the client its time anew for each read: a large file may take long, a stuck one not.
type bodyReader struct {
	io.Reader
	control *http.ResponseController
	timeout time.Duration
}

func (b bodyReader) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Now().Add(b.timeout)) // a test's recorder has none
	return b.Reader.Read(p)
}

// uploadRoute declares the route of a loader, which defines the parameters and the response.
func uploadRoute(loader Loader) *Route {
	names, switches, report := loader.Describe()
	route := &Route{
		Method: http.MethodPost, Path: uploadPath, ID: "load", Summary: "Load a file into a table",
		Description: "The body is a CSV, JSON, .xlsx or Parquet file, optionally compressed, or a multipart form with " +
			"one such file. Its format is detected. An ambiguous file is rejected before anything is written, and " +
			"the error names the parameter to set.",
		Answer:  report,
		headers: []Parameter{Text(keyHeader, "A unique text chosen by the client. For one day, another upload with it gets status 409.")},
	}
	for _, name := range names {
		declare := Text
		if slices.Contains(switches, name) {
			declare = Switch
		} else if name == "columns" || name == "key" {
			declare = List
		}
		parameter := declare(name, "--"+name+" of nodedb load")
		parameter.rule = uploadRules[name]
		route.Parameters = append(route.Parameters, parameter)
	}
	route.RawBody = Binary("the file's bytes").with(multipartType, formFields{"file", route.Parameters})
	return route
}

// uploadRules has the parameters of an upload that are neither booleans nor free text.
var uploadRules = map[string]valueRule{
	"max-rejects": {numeric: true, whole: true, least: 1, most: NoMaximum},
	"decimal":     {choices: []string{".", ","}},
	"names":       {choices: []string{"keep", "snake"}},
	"quote":       {choices: []string{`"`, "'"}},
	"short-rows":  {choices: []string{"null", "reject"}},
}
