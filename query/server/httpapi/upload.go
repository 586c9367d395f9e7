package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

const uploadPath = "/v1/load/{keyspace}/{table}"

// maxUpload bounds a file, which may have to be kept in a temporary one: workbooks, Parquet, zip, and what a table is made from.
const maxUpload = 16 << 30

// Loader loads an uploaded file into a table. Package query/upload implements it, and documents the methods.
type Loader interface {
	Describe() (parameters []string, report any)
	Check(parameters url.Values) (create bool, err error)
	Load(ctx context.Context, s *query.Session, table string, level consistency.Level,
		parameters url.Values, file io.Reader, spool formats.Spool) (report any, rows int64, err error)
}

// upload loads the body into a table, as `nodedb load` loads a file.
func (s *Server) upload(w http.ResponseWriter, r *http.Request) {
	keyspace, p := s.keyspaceOf(r, r.PathValue("keyspace"))
	if p != nil {
		s.refuseUnread(w, p)
		return
	}
	table, parameters := r.PathValue("table"), r.URL.Query()
	create, err := s.opts.Loader.Check(parameters)
	if err != nil {
		refuse(w, problemf(http.StatusBadRequest, wire.CodeInvalid, "%v", err))
		return
	}
	if err := s.opts.Engine.AllowLoad(session(r, ""), keyspace, table, create); err != nil {
		s.refuseUnread(w, problemOf(err))
		return
	}
	control := http.NewResponseController(w)
	body := bodyReader{http.MaxBytesReader(w, r.Body, maxUpload), control, s.opts.BodyTimeout}
	name := types.QuoteName(r.PathValue("keyspace")) + "." + types.QuoteName(table)
	report, rows, err := s.opts.Loader.Load(r.Context(), session(r, ""), name, s.opts.Consistency, parameters, body, s.spool)
	if r.Header.Get("Origin") != "" {
		// A dry run or an error leaves the body unread. A browser reads no response until it has sent the whole body, so
		// it would report only a reset connection. The load's outcome stands even if this read fails.
		_, _ = io.Copy(io.Discard, body)
	}
	_ = control.SetReadDeadline(time.Time{}) // a test's recorder has none
	if err != nil {
		refuse(w, uploadProblem(err, rows))
		return
	}
	answerJSON(w, report)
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

// uploadOperation adds to the route what reflection can't find: the body is a file, and the loader defines the
// parameters and the response.
func uploadOperation(r Route, loader Loader, registry huma.Registry) *huma.Operation {
	parameters, report := loader.Describe()
	r.Answer = report
	op := r.operation(registry)
	op.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{
		"application/octet-stream": {Schema: &huma.Schema{Description: "the file's bytes"}}}}
	for _, name := range parameters {
		op.Parameters = append(op.Parameters, &huma.Param{Name: name, In: "query", Description: "--" + name + " of nodedb load", Schema: &huma.Schema{Type: huma.TypeString}})
	}
	return op
}
