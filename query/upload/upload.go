// Package upload runs the loader of `nodedb load` inside a node, for files that arrive at the HTTP port. It connects a
// client to the engine, so that the HTTP server imports no client. Start reading at Loader.Load.
package upload

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/url"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxRejects bounds the rejected rows, which are kept in memory until the response.
const maxRejects = 10_000

// maxRequests bounds the batches of rows that one upload has in flight.
var maxRequests = sizes.Vary("upload.maxRequests", 64, 1)

// Upload is the report of a load. OpenAPI clients know it by this name.
type Upload struct {
	load.Summary
	Rejected []load.Reject `json:"rejected" nullable:"false" doc:"the rejected rows, with the reasons"`
}

// Loader implements httpapi.Loader. Its parameters are the flags of `nodedb load`.
type Loader struct{ Engine Engine }

// Describe returns the names of the parameters, those of the boolean ones, and an empty report.
func (Loader) Describe() (parameters, switches []string, report any) {
	for _, name := range load.OptionNames {
		accepts := func(value string) bool { return new(load.Options).Set(name, value) == nil }
		if accepts("true") && !accepts("neither") {
			switches = append(switches, name)
		}
	}
	return slices.Sorted(slices.Values(load.OptionNames)), switches, Upload{}
}

// Check validates the parameters, and reports whether the load may create its table.
func (Loader) Check(parameters url.Values) (create bool, err error) {
	o, err := parse(parameters, load.Options{})
	return o.Create, err
}

// Load writes the rows of a file into a table, as the session's role. It counts the written rows also after an error.
func (l Loader) Load(ctx context.Context, s *query.Session, table string, level consistency.Level,
	parameters url.Values, file io.Reader, contentType string, spool formats.Spool,
) (report any, rows int64, err error) {
	u := Upload{Rejected: []load.Reject{}}
	o, err := parse(parameters, labelled(contentType, parameters, load.Options{
		Table: table, Single: true, Name: "the body", Consistency: uint16(level), InFlight: maxRequests,
		Input: file, Spool: spool,
		Rejected: func(r load.Reject) { u.Rejected = append(u.Rejected, r) },
		Dial: func(context.Context, string, wire.ClientOptions) (load.Conn, error) {
			session := *s // a statement such as USE changes it
			return &engineConn{ctx: ctx, engine: l.Engine, session: &session, done: make(chan struct{})}, nil
		},
	}))
	if err == nil {
		u.Summary, err = load.Run(ctx, o)
	}
	return u, u.Rows, err
}

// labelled applies what a file's media type says about it (RFC 4180). The request's parameters override that.
func labelled(contentType string, parameters url.Values, o load.Options) load.Options {
	_, label, _ := mime.ParseMediaType(contentType) // an invalid type says nothing
	o.Charset = label["charset"]
	switch header := strings.ToLower(label["header"]); {
	case header == "absent":
		o.Header = formats.HeaderNo
	case header == "present" && parameters.Has("columns"): // without names, a header is expected anyway
		o.Header = formats.HeaderYes
	}
	return o
}

// parse applies a request's parameters to the options.
func parse(parameters url.Values, o load.Options) (load.Options, error) {
	o.MaxRejects = load.DefaultMaxRejects
	for name := range parameters {
		if err := o.Set(name, parameters.Get(name)); err != nil {
			return o, fmt.Errorf("parameter %s: %w", name, err)
		}
	}
	if o.MaxRejects <= 0 || o.MaxRejects > maxRejects {
		return o, fmt.Errorf("parameter max-rejects: expected 1 to %d", maxRejects)
	}
	return o, nil
}
