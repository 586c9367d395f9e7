package httpapi

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A request with an Idempotency-Key is done once, however often it is sent, to whichever nodes. What makes that so is a row for each key, taken by a conditional write before anything
// is done: it has what the request was, what all attempts at it have in common (exec.Attempt), and later what was answered.
//
//	no row yet            take it, do the request, keep the answer
//	an answer             give it again
//	none                  an earlier attempt goes on, or nobody knows how it ended. Where a second one writes the same cells it is made; else it can't be told whether the
//	                      request was done, and the client hears that
//
// A request that fails gives its key back only if the engine has recorded no write (exec.Effects), and no other attempt has begun.
const (
	keyHeader      = "Idempotency-Key"
	replayedHeader = "Idempotent-Replayed"
	// AnswersKeyspace is where the rows are. It is made by the first request with a key.
	AnswersKeyspace = schema.AnswersKeyspace
	// maxKey bounds a key, in bytes.
	maxKey = 255
	// answerDays is how long an answer is kept.
	answerDays = 1
	// answerLead is how far ahead an answer is stamped: see keep.
	answerLead = time.Minute
)

// answers is what the server knows of AnswersKeyspace.
type answers struct {
	mu      sync.Mutex
	created bool
}

// kept is the row of a key.
type kept struct {
	attempt exec.Attempt
	request []byte // its hash
	status  int32  // 0: nothing answered yet
	answer  []byte
}

// try is what one attempt at a request passes to the engine. It is zero for a request without a key.
type try struct {
	common  *exec.Attempt // nil: there will be no second attempt
	effects *exec.Effects
}

// keyChecked refuses a key on every route that may write and doesn't honour it. A new route therefore can't ignore
// the key: it is refused until the route is listed here.
func keyChecked(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(keyHeader) == "" || r.Method == http.MethodGet || r.Method == http.MethodHead {
			mux.ServeHTTP(w, r)
			return
		}
		switch _, route := mux.Handler(r); route {
		case "/v1/query", "/v1/batch": // they call repeatable
		case uploadPath: // it calls takeUploadKey
		case "/v1/token", "/v1/access-key", "/": // they write nothing
		default:
			refuse(w, invalidf("%s %s does not support the %s header, and nothing was done. Send the request without it; "+
				"only /v1/query, /v1/batch and /v1/load support it", r.Method, r.URL.Path, keyHeader))
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// repeatable has run do a request, once if it has a key. run gets what all attempts have in common, if that is needed.
func (s *Server) repeatable(w http.ResponseWriter, r *http.Request, request any, statements checkedStatements, run func(http.ResponseWriter, try)) {
	key := r.Header.Get(keyHeader)
	if key == "" {
		run(w, try{})
		return
	}
	if p := s.checkKey(r, key); p != nil {
		refuse(w, p)
		return
	}
	again, p := statements.again(r.Context())
	switch {
	case again == exec.AgainSecret:
		refuse(w, invalidf("a statement with a password does not support the %s header, and nothing was done. Send it without", keyHeader))
		return
	case p != nil && wire.ErrorCode(p.Code) == wire.CodeSyntax:
		refuse(w, p)
		return
	case p != nil: // the schema may have changed since an earlier attempt, even by it: its answer comes first
		again, run = exec.AgainMore, func(w http.ResponseWriter, _ try) { refuse(w, p) }
	}
	if again == exec.AgainReads {
		run(w, try{})
		return
	}
	body, err := json.Marshal(request)
	if err != nil {
		panic(err) // it was read from JSON
	}
	if role := identityOf(r); role != "" { // nobody gets another's answer
		body = append(append(body, role...), 0)
	}
	hash := sha256.Sum256(append(body, r.URL.Path...))
	row, mine, err := s.take(r.Context(), key, hash[:])
	switch {
	case err != nil:
		refuse(w, keyNotRecorded(err))
	case !bytes.Equal(row.request, hash[:]):
		refuse(w, problemf(http.StatusUnprocessableEntity, wire.CodeInvalid, "%s %q was already used for a different "+
			"request: use a unique key for each request", keyHeader, key))
	case row.status != 0:
		if p := mayReplay(r, statements, &row); p != nil {
			refuse(w, p)
			return
		}
		w.Header().Set(replayedHeader, "true")
		kind := jsonType
		if row.status != http.StatusOK {
			kind = problemType
		}
		answer(w, int(row.status), kind, row.answer)
	case again == exec.AgainMore && !mine:
		refuse(w, problemf(http.StatusConflict, wire.CodeServer, "an earlier request with this %s is still running, "+
			"or its outcome is unknown, so running it again could apply it twice. Retry later; "+
			"if this error persists, check the data", keyHeader))
	default:
		s.attempt(w, r, key, &row, mine, again, run)
	}
}

// keyNotRecorded is the problem of a key that take has failed on. The console reads its first words.
func keyNotRecorded(err error) *Problem {
	p := problemOf(err)
	p.Detail = fmt.Sprintf("cannot record the %s, so this request has not run: %s", keyHeader, p.Detail)
	return p
}

// takeUploadKey refuses an upload whose key was used before. No answer is kept, because the file is not compared.
func (s *Server) takeUploadKey(r *http.Request) *Problem {
	key := r.Header.Get(keyHeader)
	if key == "" {
		return nil
	}
	if p := s.checkKey(r, key); p != nil {
		return p
	}
	hash := sha256.Sum256([]byte(r.URL.Path))
	_, mine, err := s.take(r.Context(), key, hash[:])
	if err != nil {
		return keyNotRecorded(err)
	}
	if !mine {
		return problemf(http.StatusConflict, wire.CodeServer, "an earlier request with this %s may have loaded some or all of the file, "+
			"so it is not loaded again. Check the table before you send the file with a new key", keyHeader)
	}
	return nil
}

// mayReplay refuses to repeat a stored answer with rows, such as those of a failed LWT, to a role that could no longer
// run its statements. An answer without rows reveals nothing, and is repeated even if the request (DROP TABLE, say)
// ended the permission that it needed.
func mayReplay(r *http.Request, statements checkedStatements, row *kept) *Problem {
	type result struct{ Rows []json.RawMessage }
	var stored struct {
		result
		Results []result
	}
	hasRows := func(r result) bool { return len(r.Rows) > 0 }
	if identityOf(r) == "" ||
		json.Unmarshal(row.answer, &stored) == nil && !hasRows(stored.result) && !slices.ContainsFunc(stored.Results, hasRows) {
		return nil
	}
	if err := statements.allow(r.Context()); err != nil {
		p := problemOf(err)
		p.Detail = fmt.Sprintf("the request with this %s already completed, but its response cannot be returned now: %s",
			keyHeader, p.Detail)
		return p
	}
	return nil
}

// checkKey refuses a request that can't have a key.
func (s *Server) checkKey(r *http.Request, key string) *Problem {
	switch {
	case s.opts.Copies == nil:
		return invalidf("this server does not support the %s header", keyHeader)
	case len(key) > maxKey:
		return invalidf("%s: at most %d bytes, got %d", keyHeader, maxKey, len(key))
	case negotiate(r) != jsonType:
		return invalidf("the %s header is not supported with a streamed response", keyHeader)
	}
	return nil
}

// checkedStatements are the statements of a request, as far as they can be judged without running them.
type checkedStatements interface {
	// again says what a second attempt at the statements would do.
	again(ctx context.Context) (exec.Again, *Problem)
	// allow checks that the client may run them.
	allow(ctx context.Context) error
}

// plainStatements are those of a request that names no database.
type plainStatements struct {
	engine Engine
	client *query.Session
	texts  []string
}

func (s plainStatements) allow(ctx context.Context) error {
	for _, text := range s.texts {
		if err := s.engine.Allow(ctx, s.client, text); err != nil {
			return err
		}
	}
	return nil
}

func (s plainStatements) again(ctx context.Context) (again exec.Again, p *Problem) {
	for _, text := range s.texts {
		one, err := s.engine.Again(ctx, s.client.Language, text, s.client.Keyspace)
		if err != nil {
			return again, problemOf(err)
		}
		again = max(again, one)
	}
	return again, nil
}

// attempt does a request and keeps its answer, or gives the key back where nothing was done: the first attempt alone can say that.
func (s *Server) attempt(w http.ResponseWriter, r *http.Request, key string, row *kept, mine bool, again exec.Again, run func(http.ResponseWriter, try)) {
	this := try{effects: new(exec.Effects)}
	if again == exec.AgainSame {
		this.common = &row.attempt
	}
	if !mine {
		if p := s.join(r.Context(), key, row); p != nil {
			refuse(w, p)
			return
		}
	}
	told := &recorder{outcome: outcomeOf(w), header: http.Header{}}
	run(told, this)
	wrote := this.effects.Some()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), s.opts.WriteTimeout) // also for a client that has gone
	defer cancel()
	var err error
	switch {
	case told.status == http.StatusOK:
		if err = s.keep(ctx, key, row, told); err != nil && told.body.Len() > exec.MaxMutation/2 {
			err = s.keep(ctx, key, row, tooLargeToKeep())
		}
	case mine && !wrote && nothingDone(told.body.Bytes()):
		release := build.Delete(answersTable, build.Equal("key"))
		release.If = append(build.Equal("id"), build.Is("status", build.Null))
		_, err = s.own(ctx, release, []byte(key), row.attempt.ID[:])
	case again == exec.AgainMore:
		err = s.keep(ctx, key, row, unfinished(told))
	}
	if err != nil {
		s.opts.Logger.Warn("cannot store the response to an HTTP request with an Idempotency-Key; "+
			"a retry will run it again or report an unknown outcome", "why", err)
	}
	maps.Copy(w.Header(), told.header)
	w.WriteHeader(told.status)
	_, _ = w.Write(told.body.Bytes()) // who went away isn't told
}

// join marks a key's row with the status 0 before a further attempt runs. The first attempt may still be running,
// and must not give back a key under which this one writes.
func (s *Server) join(ctx context.Context, key string, row *kept) *Problem {
	mark := build.Update(answersTable, build.Equal("key"), "status")
	mark.If = append(build.Equal("id"), build.In("status", build.Null, build.Int(0)))
	res, err := s.own(ctx, mark, types.AppendInt32(nil, 0), []byte(key), row.attempt.ID[:])
	if err != nil {
		return problemOf(err)
	}
	in := wire.NewDecoder(res.Rows)
	if !types.Bool(in.Bytes()) { // [applied] is the first column
		return problemf(http.StatusServiceUnavailable, wire.CodeOverloaded,
			"an earlier request with this %s has just ended. Send the request again", keyHeader)
	}
	return nil
}

// unfinished is the answer to every repeat of a request that failed, may have written, and is not safe to run again.
func unfinished(failed *recorder) *recorder {
	var first Problem
	_ = json.Unmarshal(failed.body.Bytes(), &first) // refuse wrote it
	out := &recorder{header: http.Header{}}
	refuse(out, problemf(http.StatusConflict, wire.CodeServer, "the first request with this %s failed and may be partly applied, "+
		"so it is not run again. Check the data, then use a new key. Its error was: %s", keyHeader, first.Detail))
	return out
}

// tooLargeToKeep is the answer to every repeat of a request that succeeded with a response that one write cannot store.
func tooLargeToKeep() *recorder {
	out := &recorder{header: http.Header{}}
	refuse(out, problemf(http.StatusConflict, wire.CodeServer, "the first request with this %s succeeded, and is not run again. "+
		"Its response was too large to keep: read the rows with a SELECT", keyHeader))
	return out
}

// keep stores an answer by a plain write, since no attempt can give the key back any more. The write is stamped ahead,
// so that it wins over a concurrent join and an earlier release, also from a node whose clock is ahead.
func (s *Server) keep(ctx context.Context, key string, row *kept, told *recorder) error {
	keep := build.Update(answersTable, build.Equal("key"), "request", "status", "answer")
	_, err := s.opts.Engine.RunBuilt(ctx, &query.Session{Internal: true}, keep, &query.Params{
		Values: [][]byte{row.request, types.AppendInt32(nil, int32(told.status)), told.body.Bytes(), []byte(key)},
		Level:  consistency.Quorum, Timestamp: s.opts.Stamp() + answerLead.Microseconds(),
	})
	return err
}

// nothingDone reports whether the step that failed was refused, so that it wrote nothing. Earlier steps may have.
func nothingDone(problem []byte) bool {
	var p Problem
	if json.Unmarshal(problem, &p) != nil {
		return false
	}
	switch wire.ErrorCode(p.Code) {
	case wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeBootstrapping, wire.CodeSyntax, wire.CodeUnauthorized, wire.CodeInvalid, wire.CodeConfig, wire.CodeAlreadyExists,
		wire.CodeUnprepared, wire.CodeProtocol:
		return true
	}
	return false
}

// recorder keeps an answer.
type recorder struct {
	header  http.Header
	status  int
	body    bytes.Buffer
	outcome *outcome // of the request whose answer is recorded
}

// Header implements http.ResponseWriter.
func (r *recorder) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter.
func (r *recorder) WriteHeader(status int) { r.status = status }

// Write implements http.ResponseWriter.
func (r *recorder) Write(b []byte) (int, error) { return r.body.Write(b) }

// take makes the row of a key, or gives the one that is there.
func (s *Server) take(ctx context.Context, key string, request []byte) (row kept, mine bool, err error) {
	if err := s.home(ctx); err != nil {
		return row, false, err
	}
	row.request, row.attempt.Stamp = request, s.opts.Stamp()
	if _, err := rand.Read(row.attempt.ID[:]); err != nil {
		panic(err) // crypto/rand does not fail: it ends the process itself
	}
	insert := build.Insert(answersTable, "key", "request", "id", "stamp")
	insert.IfNotExists = true
	res, err := s.own(ctx, insert, []byte(key), request, row.attempt.ID[:],
		types.AppendInt64(nil, row.attempt.Stamp))
	if err != nil {
		return row, false, err
	}
	in, found := wire.NewDecoder(res.Rows), map[string][]byte{}
	for i := range res.Columns {
		found[res.Columns[i].Name] = bytes.Clone(in.Bytes())
	}
	if applied := found["[applied]"]; len(applied) == 1 && applied[0] == 1 {
		return row, true, nil
	}
	row = kept{request: found["request"], answer: found["answer"], attempt: exec.Attempt{Stamp: types.Int64(found["stamp"])}}
	copy(row.attempt.ID[:], found["id"])
	if status := found["status"]; len(status) == 4 {
		row.status = types.Int32(status)
	}
	return row, false, nil
}

var answersTable = cql.Name{Keyspace: AnswersKeyspace, Name: "answers"}

// own runs an LWT or a schema change on the answers.
func (s *Server) own(ctx context.Context, st cql.Statement, values ...[]byte) (*query.Result, error) {
	return s.opts.Engine.RunBuilt(ctx, &query.Session{Internal: true}, st,
		&query.Params{Values: values, Level: consistency.Overlap, Timestamp: query.NoTimestamp})
}

// home creates the table of answers unless it exists.
func (s *Server) home(ctx context.Context) error {
	s.answers.mu.Lock()
	defer s.answers.mu.Unlock()
	if s.answers.created {
		return nil
	}
	keyspace := build.CreateKeyspace(AnswersKeyspace, s.opts.Copies())
	table := build.CreateTable(answersTable, []cql.ColumnDef{build.Define("key", types.VarcharType)}, nil, []cql.ColumnDef{
		build.Define("request", types.BlobType), build.Define("id", types.UUIDType), build.Define("stamp", types.BigintType),
		build.Define("status", types.IntType), build.Define("answer", types.BlobType),
	}, build.Option("default_time_to_live", answerDays*24*60*60),
		build.Option("comment", "what was answered to HTTP requests with an Idempotency-Key"))
	table.IfNotExists = true
	for _, st := range []cql.Statement{keyspace, table} {
		if _, err := s.own(ctx, st); err != nil {
			return err
		}
	}
	s.answers.created = true
	return nil
}
