package shell

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	cqlsession "github.com/nodedb/nodedb/query/client/session"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// statement sends one of the user's statements, and shows its result.
func (s *shell) statement(ctx context.Context, text string) error {
	s.sql.noticeLoss()
	if s.sql.transaction == abandonedTransaction {
		return s.sql.skipAbandoned(text)
	}
	if name, ok := languageSetBy(text); ok {
		return s.languageCommand(ctx, name)
	}
	if risk := s.confirm.riskOf(text); risk != "" {
		return s.confirm.runIfConfirmed(ctx, text, risk)
	}
	s.elapsed = 0
	p, inSession := s.params(), s.sql.handles(text)
	res, err := s.firstPage(ctx, text, p)
	if lost(err) && ctx.Err() == nil && !errors.Is(err, errNoAnswer) && reads(text) && s.sql.transaction == noTransaction && !s.quit {
		// The node may have gone a moment ago, unnoticed. To ask again changes nothing.
		res, err = s.firstPage(ctx, text, p)
	}
	switch refusal, _ := errors.AsType[*wire.Error](err); {
	case err == nil:
	case refusal != nil && refusal.ConfirmSQL && s.confirm.mayAsk():
		return s.confirm.runIfConfirmed(ctx, text, lacksKey)
	case s.sql.transaction == noTransaction && beginsTransaction(text):
		s.sql.transaction = abandonedTransaction
		if s.interactive {
			return fmt.Errorf("%w. Statements are skipped until ROLLBACK", err)
		}
		return err
	default:
		return err
	}
	if !inSession {
		text, res = s.withTrueTimes(ctx, text, p, res)
	}
	trace := res.TraceID
	if res.Kind != wire.KindRows { // The pager reports the warnings that come with rows.
		for _, w := range res.Warnings {
			s.note("Warning: %s", w)
		}
	}
	switch res.Kind {
	case wire.KindRows:
		err = s.show(ctx, text, p, res)
	case wire.KindSetKeyspace:
		if s.database == "" { // takeReport has the name of a schema
			s.keyspace, s.keyspaceIsNew = res.Keyspace, inSession
			s.noteIfDatabase(ctx, res.Keyspace)
		}
	case wire.KindSchemaChange:
		s.words.names = nil
	}
	if err != nil {
		return err
	}
	s.summarize(ctx, text, res)
	if trace == [16]byte{} {
		return nil
	}
	return s.showTrace(ctx, trace)
}

// reads says whether a statement only reads.
func reads(text string) bool {
	first := strings.ToUpper(cql.NewSplitter(text).Word())
	return slices.Contains([]string{"SELECT", "WITH", "EXPLAIN", "VALUES", "TABLE", "("}, first) && !syntax.IsWrite(text)
}

// mayTakeLong reports whether a statement may build, rewrite or write a whole table.
func mayTakeLong(text string) bool {
	first := strings.ToUpper(cql.NewSplitter(text).Word())
	if first == "INSERT" {
		return strings.Contains(strings.ToUpper(text), "SELECT")
	}
	return slices.Contains([]string{"ALTER", "CREATE", "DO", "COMMIT", "END"}, first) || syntax.IsWrite(text)
}

// firstPage sends one of the user's statements in the user's language.
func (s *shell) firstPage(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	connect, inSession := s.connected, s.sql.handles(text)
	if inSession {
		connect = s.sql.open
	}
	for moves := 0; !s.quit; moves++ {
		inTransaction := s.sql.transaction != noTransaction
		var res *wire.Result
		err := connect(ctx)
		if err == nil {
			err = s.sql.applyLanguage(ctx, p)
		}
		if err == nil {
			if res, err = s.page(ctx, text, p); !inSession {
				return res, err // request has tried the other nodes
			}
		}
		if !turnedAway(err) || inTransaction || moves == len(s.hosts) {
			return res, err
		}
		s.sql.drop()
		_ = s.conn.Close() // its node is stopping
	}
	return nil, errScriptEnded
}

var errNoAnswer = errors.New("no answer")

// page sends one of the user's statements on the connection that it needs, and awaits one page.
func (s *shell) page(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	if !s.sql.handles(text) {
		return s.request(ctx, text, p)
	}
	res, err := s.send(ctx, s.sql.conn, text, p)
	return res, s.sql.follow(ctx, text, p, res, err)
}

// request sends a statement in the language auto, and awaits one page. It moves to another node if its own stops.
func (s *shell) request(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	unsent := isClosed(s.conn)
	res, err := s.send(ctx, s.conn, text, p)
	for moves := 0; (turnedAway(err) || unsent && lost(err)) && moves < len(s.hosts) && ctx.Err() == nil; moves++ {
		_ = s.conn.Close() // its node is stopping
		if unsent, err = false, s.connected(ctx); err == nil {
			res, err = s.send(ctx, s.conn, text, p)
		}
	}
	// The protocol has no other way to end a long statement.
	if (ctx.Err() != nil || errors.Is(err, errNoAnswer)) && reads(text) || err != nil && ctx.Err() != nil && mayTakeLong(text) {
		s.hungUp = true
		_ = s.conn.Close()
	}
	return res, err
}

func (s *shell) send(ctx context.Context, conn session, text string, p *wire.Params) (*wire.Result, error) {
	if !s.o.AwaitsLongWork || !mayTakeLong(text) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.o.RequestTimeout,
			fmt.Errorf("%w within %v: use --request-timeout to wait longer", errNoAnswer, s.o.RequestTimeout))
		defer cancel()
	}
	begun := time.Now()
	defer func() { s.elapsed += time.Since(begun) }()
	ask := conn.Query
	if s.tracing {
		ask = conn.Trace
	}
	res, err := ask(ctx, text, p)
	if err != nil && !s.paging && strings.Contains(err.Error(), "Cannot page queries") { // all else comes in pages also then, so that it may have any size
		p.PageSize = 0
		return ask(ctx, text, p)
	}
	switch {
	case err == nil:
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, context.Canceled
	case errors.Is(context.Cause(ctx), errNoAnswer):
		return nil, context.Cause(ctx)
	}
	return res, err
}

// show writes a result page by page. On a terminal it asks before it goes on.
func (s *shell) show(ctx context.Context, text string, p *wire.Params, res *wire.Result) error {
	f := newFormatter(s.format(), s.out)
	fit := s.newViewport()
	if t, ok := f.(*table); ok {
		t.screen = fit
	}
	if kinds := res.Payload[wire.PayloadTimes]; len(kinds) == len(res.Columns) && s.redirect.onScreen() {
		f = &withTimes{formatter: f, kinds: kinds}
	}
	pager := s.pager(ctx)
	pager.Named = slices.Contains([]string{"json", "ndjson", "vertical"}, s.format())
	shown := 0 // rows since the last question; pages may be short, or empty
	begun := false
	for page, err := range pager.Pages(nil, s.pagesFrom(ctx, text, p, res)) {
		if page.First {
			f.begin(res.Columns)
			begun = true
		}
		if err != nil {
			if begun {
				f.endPage()
			}
			return err
		}
		for page.Next() {
			f.row(page.Row())
			shown++
		}
		if page.PageState == nil || page.Err() != nil {
			continue
		}
		if s.redirect.onScreen() && s.paging && shown >= s.pageSize {
			f.endPage()
			if fit != nil && (fit.stopped || !fit.more()) || fit == nil && !s.read.More(morePrompt) {
				return s.out.Flush()
			}
			shown = 0
		}
		if err := s.out.failed(); err != nil || fit != nil && fit.stopped {
			return err
		}
	}
	f.end()
	return s.out.Flush()
}

// pager returns the pager for one result.
func (s *shell) pager(ctx context.Context) *cqlsession.Pager {
	query := func(text string) (*wire.Result, error) { return s.request(ctx, text, s.params()) }
	return &cqlsession.Pager{Query: query, Warn: func(w string) { s.note("Warning: %s", w) }}
}

// pagesFrom fetches the pages of a statement whose first page has arrived. That page gets the payload of the last,
// which has the command tag.
func (s *shell) pagesFrom(ctx context.Context, text string, p *wire.Params, first *wire.Result) cqlsession.Fetch {
	return func(state []byte) (*wire.Result, error) {
		if p.PageState = state; state == nil {
			return first, nil
		}
		res, err := s.page(ctx, text, p)
		if err == nil && res.PageState == nil {
			first.Payload = res.Payload
		}
		return res, err
	}
}

// morePrompt begins as in cqlsh.
const morePrompt = "---MORE--- (Enter for more, q to stop) "

// failed tells whether what was written went anywhere: a closed pipe ends a long result.
func (o *output) failed() error {
	_, err := o.Write(nil)
	return err
}

func (s *shell) format() string {
	if s.expand == expandOn {
		return "vertical"
	}
	return s.o.Format
}

// place names a line of a file, or of what was given by -e or standard input.
func place(name string, line int) string {
	if name == "" {
		return fmt.Sprintf("line %d", line)
	}
	return fmt.Sprintf("%s:%d", name, line)
}

// maxShown is how many characters of a statement an error shows.
const maxShown = 100

// explain writes an error with its place in the script and the statement it is about. Where the server names a place in the statement, that is the place,
// and its line is shown and marked.
func explain(name string, p cql.Piece, err error) string {
	msg := describeError(err)
	if line, column, ok := errorPlace(err); ok {
		if lines := strings.Split(p.Text, "\n"); line <= len(lines) {
			msg = placeInMessage.ReplaceAllString(msg, "")
			at := column
			if line == 1 {
				at += p.Pos.Column
			}
			return fmt.Sprintf("%s:%d: %s\n%s", place(name, p.Pos.Line+line-1), at, msg, markPlace(lines[line-1], column))
		}
	}
	text := strings.Join(strings.Fields(p.Text), " ")
	if r := []rune(text); len(r) > maxShown {
		text = string(r[:maxShown]) + "…"
	}
	return place(name, p.Pos.Line) + ": " + msg + "\n    " + printable(text)
}

// describeError adds a server's code to its message.
func describeError(err error) string {
	if e, ok := errors.AsType[sqlError](err); ok {
		return fmt.Sprintf("%s (SQLSTATE %s)", err.Error(), e.state)
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return fmt.Sprintf("%s (%s, 0x%04x)", err.Error(), e.Code, int32(e.Code))
	}
	if errors.Is(err, context.Canceled) {
		return strings.Replace(err.Error(), context.Canceled.Error(), "canceled", 1)
	}
	return err.Error()
}

var placeInMessage = regexp.MustCompile(`^line (\d+):(\d+) `)

// errorPlace reads the place in the statement that an error names: the line from 1, the column from 0.
func errorPlace(err error) (line, column int, ok bool) {
	var e *wire.Error
	if !errors.As(err, &e) || errors.As(err, new(indirectError)) {
		return 0, 0, false
	}
	m := placeInMessage.FindStringSubmatch(e.Message)
	if m == nil {
		return 0, 0, false
	}
	line, err1 := strconv.Atoi(m[1])
	column, err2 := strconv.Atoi(m[2])
	return line, column, err1 == nil && err2 == nil && line > 0
}

// markPlace shows a line around a column, with a caret below it.
func markPlace(line string, column int) string {
	runes := []rune(strings.ReplaceAll(line, "\t", " "))
	column = min(column, len(runes))
	from := 0
	if column > maxShown {
		from = column - maxShown/2
	}
	shown := runes[from:min(len(runes), from+maxShown)]
	return "    " + string(shown) + "\n    " + blanks(shown[:column-from]) + "^"
}
