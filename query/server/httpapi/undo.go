package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/query/wire"
)

// Undoer lists and reverses the changes of tables. It is *query.Engine.
type Undoer interface {
	ListChanges(ctx context.Context, s *query.Session, keyspace, table, from, to string, most int) (*undo.RecentChanges, error)
	Undo(ctx context.Context, s *query.Session, keyspace, table string, r *undo.UndoRequest, emit func(*undo.UndoLine) error) error
}

// maxUndos bounds the undos and listings that one node runs at a time. Each may hold some tens of megabytes.
const maxUndos = 4

var (
	undoRoute = Route{
		Method: http.MethodPost, Path: "/v1/undo/{table}", ID: "undo", Summary: "Undo changes of a table with history, named KEYSPACE.TABLE",
		Description: "Streams a line for each row after it is written, lines of progress, and at last a summary. A failed undo " +
			"ends with {\"error\": problem}, and can be repeated.",
		Parameters: []Parameter{Text(databaseParameter, databaseDoc)},
		Body:       undo.UndoRequest{}, PathParameters: tableInPath,
		Line: union{"UndoReportLine", []any{undo.UndoLine{}, StreamError{}}},
	}
	undoListRoute = Route{
		Method: http.MethodGet, Path: "/v1/undo/{table}/changes", ID: "undo-changes", Summary: "List the last changes that can be undone",
		Parameters: []Parameter{
			Text(databaseParameter, databaseDoc),
			Text("from", "a time in RFC 3339, or a duration such as -90m. By default -15m."),
			Text("to", "likewise. By default now."),
			Text("limit", "the most deletions, and the most other writes, to list. By default 10.").Integers(1, undo.MaxListed),
		},
		Answer: undo.RecentChanges{}, PathParameters: tableInPath,
	}
)

// ofHistory admits a request, and gives it its table.
func (s *Server) ofHistory(h func(w http.ResponseWriter, r *http.Request, keyspace, table string)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer s.undos.Add(-1)
		switch keyspace, table, p := s.tableOf(r); {
		case s.undos.Add(1) > maxUndos:
			refuse(w, problemf(http.StatusServiceUnavailable, wire.CodeOverloaded, "this node runs %d undos already; try again later", maxUndos))
		case p != nil:
			refuse(w, p)
		default:
			h(w, r, keyspace, table)
		}
	}
}

// listChanges answers GET /v1/undo/{table}/changes.
func (s *Server) listChanges(w http.ResponseWriter, r *http.Request, keyspace, table string) {
	q, most := r.URL.Query(), IntegerOf(r, "limit", undo.DefaultListed)
	zoned := strings.NewReplacer(" ", "+").Replace // the + of a time zone, if it was not escaped
	list, err := s.opts.Undo.ListChanges(r.Context(), session(r, ""), keyspace, table, zoned(q.Get("from")), zoned(q.Get("to")), most)
	if err != nil {
		refuse(w, problemOf(err))
		return
	}
	answerJSON(w, list)
}

// undo answers POST /v1/undo/{table}.
func (s *Server) undo(w http.ResponseWriter, r *http.Request, keyspace, table string) {
	var q undo.UndoRequest
	if p := s.read(w, r, &q); p != nil {
		refuse(w, p)
		return
	}
	control, begun := http.NewResponseController(w), false
	var buf []byte
	err := s.opts.Undo.Undo(r.Context(), session(r, ""), keyspace, table, &q, func(line *undo.UndoLine) error {
		if line.Row != nil && line.Row.Action != undo.ActionSkip && !q.DryRun {
			s.rowsUndone.Add(1)
		}
		text, err := marshal(line)
		if !begun {
			begun = true
			w.Header().Set("Content-Type", ndjsonType)
			w.Header().Set("X-Content-Type-Options", "nosniff")
		}
		if buf = append(append(buf, text...), '\n'); err != nil || line.Row != nil && len(buf) < flushSize {
			return err
		}
		err, buf = s.send(w, control, buf), buf[:0]
		select {
		case <-s.closing:
			if err == nil && line.Summary == nil {
				return wire.Errorf(wire.CodeBootstrapping, "the node is shutting down; repeat the undo on another node")
			}
		default:
		}
		return err
	})
	switch {
	case err != nil && begun:
		s.lastLine(w, control, buf, problemOf(err))
	case err != nil:
		refuse(w, problemOf(err))
	}
}
