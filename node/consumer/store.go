package consumer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Store remembers a consumer's position. If it loses the newest one, changes are repeated, and none is lost.
type Store interface {
	fmt.Stringer
	// Load returns "" if no position was saved.
	Load(ctx context.Context) (string, error)
	Save(ctx context.Context, position string) error
}

// FileStore is a file with a position. A position says nothing about the streams that were not read, so the file
// also has Options.Streams, if there are any.
type FileStore struct{ Path, Streams string }

const streamsLabel = " streams "

func (f FileStore) String() string { return "the file " + f.Path }

// Load implements Store.
func (f FileStore) Load(context.Context) (string, error) {
	text, err := textfile.Read(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	position, streams, _ := strings.Cut(strings.TrimSpace(string(text)), streamsLabel)
	if err == nil && (position == "" || strings.Trim(position, "-0123456789abcdefghijklmnopqrstuv") != "") {
		return "", errors.New("it contains no position; delete it to start again, or name another file")
	}
	if err == nil && streams != f.Streams {
		return "", fmt.Errorf("it was saved for other --streams (%s); use those, or name another file", cmp.Or(streams, "all"))
	}
	return position, err
}

// Save implements Store. A crash leaves the old position or the new one.
func (f FileStore) Save(_ context.Context, position string) error {
	if f.Streams != "" {
		position += streamsLabel + f.Streams
	}
	file, err := os.Create(f.Path + ".part")
	if err != nil {
		return permanent{err}
	}
	_, err = file.WriteString(position + "\n")
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), f.Path)
}

// PositionsTable is the table of a TableStore. It is in the keyspace of the table that is followed, so it has the same
// replication.
const PositionsTable = "nodedb_consumers"

// HoldsPositions reports whether a table has the columns that a TableStore creates.
func HoldsPositions(t *schema.Table) bool {
	return slices.EqualFunc(t.Columns, []string{"table_name", "name", "resume_from", "saved_at"},
		func(c *schema.Column, name string) bool { return c.Name == name })
}

// TableStore keeps a position in the cluster, so that the consumer can resume on another machine.
type TableStore struct {
	Nodes                 *Nodes
	Keyspace, Table, Name string
}

func (t *TableStore) String() string { return fmt.Sprintf("%s under the name %q", t.table(), t.Name) }

func (t *TableStore) table() string { return types.QuoteName(t.Keyspace) + "." + PositionsTable }

// Load implements Store. It creates the table if that is missing, and reads again: the node may have lagged behind.
func (t *TableStore) Load(ctx context.Context) (string, error) {
	read := "SELECT resume_from FROM " + t.table() + " WHERE table_name = ? AND name = ?"
	rows, err := t.query(ctx, read, t.Table, t.Name)
	if isMissing(err) {
		_, err = t.query(ctx, "CREATE TABLE IF NOT EXISTS "+t.table()+" (table_name text, name text, resume_from text, "+
			"saved_at timestamp, PRIMARY KEY (table_name, name)) WITH comment = 'The positions of nodedb changes' "+
			"AND transactional_mode = 'off'")
		if err == nil {
			rows, err = t.query(ctx, read, t.Table, t.Name)
		}
	}
	switch {
	case err != nil:
		return "", withAdvice(err)
	case len(rows) == 0:
		return t.loadRenamed(ctx)
	}
	return rows[0].ResumeFrom, nil
}

// loadRenamed returns the latest position that the consumer has saved under a former name of the table, or "".
func (t *TableStore) loadRenamed(ctx context.Context) (latest string, _ error) {
	rows, err := t.query(ctx, "SELECT name, resume_from FROM "+t.table())
	rows = slices.DeleteFunc(rows, func(r savedRow) bool { return r.Name != t.Name })
	if err != nil || len(rows) == 0 {
		return "", err
	}
	now, err := t.positionNow(ctx)
	for _, r := range rows {
		if changefeed.SameLog(r.ResumeFrom, now) {
			latest = max(latest, r.ResumeFrom)
		}
	}
	return latest, err
}

// positionNow returns a position of the table's log. It is the first line of a feed.
func (t *TableStore) positionNow(ctx context.Context) (string, error) {
	var first changefeed.Progress
	err := t.Nodes.ask(ctx, func(ctx context.Context, n remote.Node) error {
		body, err := n.Open(ctx, http.MethodGet, feedPath(t.Keyspace, t.Table, url.Values{"progress": {"true"}}), nil)
		if err != nil {
			return err
		}
		return errors.Join(json.NewDecoder(body).Decode(&first), body.Close())
	})
	return first.Position, err
}

// Save implements Store.
func (t *TableStore) Save(ctx context.Context, position string) error {
	insert := "INSERT INTO " + t.table() + " (resume_from, saved_at, table_name, name) VALUES (?, toTimestamp(now()), ?, ?)"
	_, err := t.query(ctx, insert, position, t.Table, t.Name)
	return withAdvice(err)
}

func isMissing(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && refusal.Status == http.StatusBadRequest && strings.Contains(refusal.Detail, "does not exist")
}

func withAdvice(err error) error {
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok && refusal.Status == http.StatusForbidden {
		return fmt.Errorf("%w. Grant the permission, or use --position-file", err)
	}
	return err
}

type savedRow struct {
	Name       string `json:"name"`
	ResumeFrom string `json:"resume_from"`
}

func (t *TableStore) query(ctx context.Context, cql string, values ...string) ([]savedRow, error) {
	request := httpapi.QueryRequest{CQL: cql, Consistency: "QUORUM", Unpaged: true}
	if len(values) > 0 {
		request.Params, _ = json.Marshal(values) // strings
	}
	body, _ := json.Marshal(request) // strings
	var answer struct{ Rows []savedRow }
	err := t.Nodes.ask(ctx, func(ctx context.Context, n remote.Node) error {
		return n.Call(ctx, http.MethodPost, "/v1/query", body, &answer)
	})
	return answer.Rows, err
}
