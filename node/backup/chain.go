package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func timeText(us int64) string { return time.UnixMicro(us).UTC().Format(time.RFC3339Nano) }

func nameOf(t *schema.Table) string { return t.Keyspace + "." + t.Name }

// logID tells a table's change log from all others. It is empty if the table has none.
func logID(t *schema.Table) string {
	if t.Log == nil {
		return ""
	}
	return fmt.Sprintf("%016x", uint64(changes.IdentityOf(t)))
}

// liveLogs are the change logs of a cluster at one time.
type liveLogs struct {
	api.LogHeads
	catalog *schema.Catalog
	logs    []liveLog // by the names of their tables
	stuck   []error   // one for each log that is not among them, because it does not advance
}

// liveLog is a table with the head of each stream of its log.
type liveLog struct {
	table *schema.Table
	heads []changes.Link

	batches batchSource

	// Of a deleted log.
	watermarks []int64
	deleted    int64 // see segment.Deleted
}

// batchSource returns the next batches of a log's stream.
type batchSource func(ctx context.Context, stream int, after changes.Link) (api.LogBatches, error)

// batchesOf reads a log through a node, or from that node's snapshot if it has a name.
func batchesOf(n remote.Node, log *schema.ChangeLog, snapshot string) batchSource {
	return func(ctx context.Context, stream int, after changes.Link) (page api.LogBatches, err error) {
		path := fmt.Sprintf("/v1/logs/%d/%d?after=%s", log.Storage, stream, after)
		if snapshot != "" {
			path += "&snapshot=" + url.QueryEscape(snapshot)
		}
		err = callPatiently(ctx, n, http.MethodGet, path, nil, &page)
		return page, err
	}
}

// fetchLogs returns the logs of some tables, once they have all changes up to now.
func fetchLogs(ctx context.Context, n remote.Node, names []string) (*liveLogs, error) {
	return askLogs(ctx, n, url.Values{"table": names})
}

func askLogs(ctx context.Context, n remote.Node, query url.Values) (*liveLogs, error) {
	answer, err := remote.Get[api.LogHeads](ctx, n, "/v1/logs?"+query.Encode())
	if err != nil {
		return nil, err
	}
	live := &liveLogs{LogHeads: answer}
	if live.catalog, err = decodeCatalog(answer.Catalog); err != nil {
		return nil, err
	}
	logged := map[row.StorageID]*schema.Table{}
	for _, t := range allTables(live.catalog) {
		if t.Log != nil {
			logged[t.Log.Storage] = t
		}
	}
	for _, l := range answer.Logs {
		t := logged[row.StorageID(l.Storage)]
		if t == nil {
			continue // it was dropped just now
		}
		if l.Error != "" {
			live.stuck = append(live.stuck, errors.New(l.Error))
			continue
		}
		heads, err := parseHeads(l.Heads, t.Log.Streams)
		if err != nil {
			return nil, err
		}
		if query.Has("snapshot") && len(l.Watermarks) != len(heads) {
			return nil, fmt.Errorf("there are %d watermarks for a log of %d streams", len(l.Watermarks), len(heads))
		}
		live.logs = append(live.logs, liveLog{table: t, heads: heads, batches: batchesOf(n, t.Log, ""), watermarks: l.Watermarks})
	}
	return live, nil
}

func allTables(c *schema.Catalog) []*schema.Table {
	tables, _ := c.TablesNamed(nil) // it fails only for a name
	return tables
}

func (l *liveLogs) find(id string) *liveLog {
	for i := range l.logs {
		if logID(l.logs[i].table) == id {
			return &l.logs[i]
		}
	}
	return nil
}

func parseHeads(texts []string, streams int) (heads []changes.Link, err error) {
	if len(texts) != streams {
		return nil, fmt.Errorf("there are %d heads for a log of %d streams", len(texts), streams)
	}
	heads = make([]changes.Link, streams)
	for i, text := range texts {
		if heads[i], err = changes.ParseLink(text); err != nil {
			return nil, err
		}
	}
	return heads, nil
}

func headTexts(heads []changes.Link) (texts []string) {
	for _, h := range heads {
		texts = append(texts, h.String())
	}
	return texts
}

// The kinds of chainBreak. All but the first are also kinds of Finding.
const (
	logExpired   = "log-expired" // the batches have left the retention
	logRemoved   = "log-removed"
	logChanged   = "log-changed"
	logReordered = "log-reordered"
)

// chainBreak is a place where a stream's batches do not follow each other.
type chainBreak struct {
	kind           string
	stream         int
	after, through changes.Position // the entries that it concerns
}

func (b *chainBreak) Error() string {
	what := map[string]string{
		logExpired: "have left the retention", logRemoved: "are missing",
		logChanged: "do not match their hash", logReordered: "are out of order",
	}[b.kind]
	if b.after.Time == 0 {
		return fmt.Sprintf("entries of stream %d up to %s %s", b.stream, timeText(b.through.Time), what)
	}
	return fmt.Sprintf("entries of stream %d after %s and up to %s %s", b.stream, timeText(b.after.Time), timeText(b.through.Time), what)
}

// chain follows the hash chain of one stream.
type chain struct {
	stream int
	end    changes.Link
	before changes.Position // where the batch at end began
	unsure bool             // end has no hash, so the next batch is taken on trust
}

func (c *chain) broken(kind string, after, through changes.Position) *chainBreak {
	return &chainBreak{kind, c.stream, after, through}
}

// reach moves the chain to what a batch or a head says is its end. Batches up to trimmed may have expired.
func (c *chain) reach(to changes.Link, trimmed int64) *chainBreak {
	was, unsure := c.end, c.unsure
	c.end, c.unsure = to, false
	switch order := to.Last.Compare(was.Last); {
	case order > 0 && to.Last.Time <= trimmed:
		return c.broken(logExpired, was.Last, to.Last)
	case order > 0:
		return c.broken(logRemoved, was.Last, to.Last)
	case order < 0:
		return c.broken(logReordered, to.Last, was.Last)
	case to.Hash != was.Hash && !unsure:
		return c.broken(logChanged, c.before, was.Last)
	}
	return nil
}

// add takes the batch that is stored under a key. The block has no changes if the batch cannot be read.
func (c *chain) add(key changes.Position, stored []byte, trimmed int64) (changes.Block, *chainBreak) {
	b, err := changes.DecodeBlock(stored)
	if err == nil && b.End.Last == key {
		broken := c.reach(b.Follows, trimmed)
		c.before, c.end = b.Follows.Last, b.End
		return b, broken
	}
	broken := c.broken(logReordered, c.end.Last, key)
	if err != nil {
		broken.kind = logChanged
	}
	c.before, c.end, c.unsure = c.end.Last, changes.Link{Last: key}, true
	return b, broken
}

// chainVisitor receives a stream's batches. A break comes before the batch that has revealed it.
type chainVisitor struct {
	batch  func(stored []byte, b *changes.Block) error
	broken func(*chainBreak) error
}

func (v chainVisitor) check(broken *chainBreak) error {
	if broken == nil {
		return nil
	}
	return v.broken(broken)
}

// follow reads the cluster's stream from the chain's end up to a head.
func (c *chain) follow(ctx context.Context, batches batchSource, head changes.Link, v chainVisitor) error {
	if head.Last.Compare(c.end.Last) < 0 {
		broken := c.broken(logRemoved, head.Last, c.end.Last)
		c.end = head
		return v.broken(broken)
	}
	trimmed := int64(0)
	for more := true; more && c.end.Last.Compare(head.Last) < 0; {
		page, err := batches(ctx, c.stream, c.end)
		if err != nil {
			return err
		}
		trimmed, more = page.Trimmed, len(page.Batches) > 0
		for _, stored := range page.Batches {
			key, err := changes.ParseLink(stored.Key)
			if err != nil {
				return err
			}
			if more = key.Last.Compare(head.Last) <= 0; !more {
				break
			}
			b, broken := c.add(key.Last, stored.Bytes, trimmed)
			if err := v.check(broken); err != nil {
				return err
			}
			if err := v.batch(stored.Bytes, &b); err != nil {
				return err
			}
		}
	}
	return v.check(c.reach(head, trimmed))
}
