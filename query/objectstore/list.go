package objectstore

import (
	"cmp"
	"context"
	"strings"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Page sizes of a cursor, in records.
var (
	minPage = min(4, maxPage)
	maxPage = sizes.Vary("objectstore.maxPage", 256, 1)
)

// beyond, appended to a prefix, sorts after every key with that prefix.
var beyond = strings.Repeat(string(utf8.MaxRune), MaxKey/utf8.UTFMax+1)

// cursor pages through a SELECT of one shard.
type cursor struct {
	bucket    *Bucket
	kind      string
	level     consistency.Level
	statement statement
	pageSize  int

	page      []*Record // what is read and not yet consumed
	pageState []byte
	exhausted bool
}

// scan returns a cursor over the records of a kind whose keys have a prefix and are at least from.
func (b *Bucket) scan(shard int, kind string, v verb, prefix, from string) *cursor {
	s := v.with(integer(shard), text(kind), text(max(prefix, from)), text(prefix+beyond))
	return &cursor{bucket: b, kind: kind, level: consistency.Quorum, pageSize: maxPage, statement: s}
}

// fill reads until the cursor has a record or is exhausted.
func (c *cursor) fill(ctx context.Context) (err error) {
	defer budget.Recover(&err, "listing a bucket")
	for len(c.page) == 0 && !c.exhausted && err == nil {
		err = c.bucket.retry(ctx, func() error {
			res, err := c.bucket.run(ctx, c.statement, exec.Params{Level: c.level, PageSize: c.pageSize, PageState: c.pageState})
			if err != nil {
				return err
			}
			c.pageState, c.exhausted = res.PageState, res.PageState == nil
			c.page, c.pageSize = recordsOf(res, c.kind), min(2*c.pageSize, maxPage)
			return nil
		})
	}
	return err
}

// next returns the next record, or nil at the end and after an error.
func (c *cursor) next(ctx context.Context) (*Record, error) {
	if err := c.fill(ctx); err != nil || len(c.page) == 0 {
		return nil, err
	}
	r := c.page[0]
	c.page = c.page[1:]
	return r, nil
}

// skipTo makes a cursor of scan pass over the keys below from, without reading them.
func (c *cursor) skipTo(from string) {
	for len(c.page) > 0 && c.page[0].Key < from {
		c.page = c.page[1:]
	}
	if len(c.page) == 0 {
		c.statement.values[2], c.pageState, c.pageSize = text(from), nil, minPage
	}
}

// ListRequest selects a page of a listing. All its texts must be UTF-8.
type ListRequest struct {
	Prefix    string
	Delimiter string // keys that have it after Prefix are listed as one common prefix
	After     string // a key or a common prefix
	AfterID   string // of uploads: the uploads of the key After with greater IDs are listed too
	Limit     int    // records and common prefixes together
}

// Listing is a page of records and common prefixes, each in order.
type Listing struct {
	Records   []*Record
	Prefixes  []string
	Truncated bool
	// Last and LastID are After and AfterID for the next page.
	Last, LastID string
}

// List lists objects. It has all that were acknowledged before it began, but it is no snapshot.
func (b *Bucket) List(ctx context.Context, r ListRequest) (*Listing, error) {
	return b.list(ctx, kindObject, r)
}

// ListUploads lists multipart uploads, by key and then by the time when they began.
func (b *Bucket) ListUploads(ctx context.Context, r ListRequest) (*Listing, error) {
	return b.list(ctx, kindUpload, r)
}

// commonPrefix returns the common prefix that a key is listed as, or "".
func (r *ListRequest) commonPrefix(key string) string {
	rest, ok := strings.CutPrefix(key, r.Prefix)
	if at := strings.Index(rest, r.Delimiter); ok && r.Delimiter != "" && at >= 0 {
		return key[:len(r.Prefix)+at+len(r.Delimiter)]
	}
	return ""
}

// list merges the shards.
func (b *Bucket) list(ctx context.Context, kind string, r ListRequest) (*Listing, error) {
	if err := b.store.exec.AwaitOverlap(ctx, b.Table.Storage); err != nil {
		return nil, err
	}
	out, from := &Listing{}, r.After
	if common := r.commonPrefix(r.After); common != "" {
		from = common + beyond
	}
	cursors := make([]*cursor, shards)
	for shard := range cursors {
		cursors[shard] = b.scan(shard, kind, scanListed, r.Prefix, from)
		cursors[shard].pageSize = min(r.Limit*5/4/shards+minPage, maxPage)
	}
	for r.Limit > 0 {
		first, err := least(ctx, cursors)
		if first == nil {
			return out, err
		}
		record := first.page[0]
		first.page = first.page[1:]
		if record.Key == r.After && (r.AfterID == "" || record.ID <= r.AfterID) {
			continue
		}
		if out.Truncated = len(out.Records)+len(out.Prefixes) == r.Limit; out.Truncated {
			break
		}
		common := r.commonPrefix(record.Key)
		if common == "" {
			out.Records, out.Last, out.LastID = append(out.Records, record), record.Key, record.ID
			continue
		}
		out.Prefixes, out.Last, out.LastID = append(out.Prefixes, common), common, ""
		next := common + beyond
		for _, c := range cursors {
			c.skipTo(next)
		}
	}
	return out, nil
}

// least fills the cursors concurrently, and returns the one with the first record, or nil.
func least(ctx context.Context, cursors []*cursor) (first *cursor, _ error) {
	var reads errgroup.Group
	for _, c := range cursors {
		if len(c.page) == 0 && !c.exhausted {
			reads.Go(func() error { return c.fill(ctx) })
		}
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for _, c := range cursors { // the records of one key are in one shard, so keys decide
		if len(c.page) > 0 && (first == nil || cmp.Less(c.page[0].Key, first.page[0].Key)) {
			first = c
		}
	}
	return first, nil
}
