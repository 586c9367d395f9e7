package changes

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// maxStartedPage bounds the pages that a startedRead merges itself, because it runs on the reader of a connection.
var maxStartedPage = sizes.Vary("changes.maxStartedPage", 64<<10, 128)

// startedRead is readAsOf for one row, by callbacks instead of a goroutine that waits. It hands over to readAsOf
// whatever has to wait for the watermark, or has more versions than a small page.
type startedRead struct {
	pastRead
	ctx     context.Context
	request coordinator.ReadRequest
	done    func(page []byte, err error)

	recent []byte // what the versions come to
}

// start asks for the versions, or reports false.
func (r *startedRead) start() bool {
	if r.request.Table.VersionsFrom != 0 || !r.request.Spec.OneRow() || r.open(&r.request) != nil {
		return false
	}
	log := r.table.Log
	if !r.s.knownIndexed(outbox.Stream{Log: log.Storage, Index: log.StreamOf(r.spec.Token)}, r.at) ||
		!fault.PastRows.Take() {
		return false
	}
	spec := r.versionSpec()
	spec.RowLimit, spec.ByteLimit = 0, maxStartedPage
	request := r.versionRequest(spec)
	r.s.Coordinator.Read(r.ctx, &request, r.takeVersions)
	return true
}

// handOver has the whole read done on a goroutine.
func (r *startedRead) handOver() {
	r.run(func() ([]byte, error) { return r.s.readAsOf(r.ctx, &r.request) })
}

// run answers from a goroutine.
func (r *startedRead) run(answer func() ([]byte, error)) {
	if !r.s.start(func(context.Context) { r.done(answer()) }) {
		r.done(nil, &coordinator.Overloaded{What: "the node is starting or stopping"})
	}
}

func (r *startedRead) takeVersions(page []byte, err error) {
	if err == nil && len(page) < maxStartedPage {
		r.recent, err = r.fold(page)
	}
	switch {
	case err != nil:
		r.done(nil, err)
	case r.recent == nil:
		r.handOver()
	default:
		request := r.copyRequest()
		r.s.Coordinator.Read(r.ctx, &request, r.takeCopy)
	}
}

// fold returns the page that the versions up to the time come to, or nil if more versions follow or
// their order matters.
func (r *startedRead) fold(page []byte) (_ []byte, err error) {
	defer budget.Recover(&err, "reading a table's history")
	var room [versionsPerRow][]byte
	fragments, headers := room[:0], [][]byte(nil)
	keyRoom := make([]byte, 0, 4*positionBytes)
	var entries row.PageReader
	for entries.Reset(page); ; {
		event, err := entries.Next()
		if err != nil {
			return nil, err
		}
		if event == row.PageEnd {
			break
		}
		if event != row.PageRow {
			continue
		}
		switch v, ok, err := decodeVersionInto(keyRoom, entries.Clustering, entries.Row); {
		case err != nil:
			return nil, err
		case !ok || v.Time > r.at:
		case v.purged != nil:
			return nil, nil
		case v.header:
			headers = append(headers, v.fragment)
		default:
			fragments = append(fragments, v.fragment)
		}
	}
	if entries.Stop() != nil {
		return nil, nil
	}
	m := row.Mutation{Token: r.spec.Token, Key: r.spec.Key, Rows: []row.Entry{{Clustering: r.spec.Slices[0].Start}}}
	if m.Header, err = row.MergeHeaders(nil, headers...); err != nil {
		return nil, err
	}
	if m.Rows[0].Fragment, err = row.Merge(nil, fragments...); err != nil {
		return nil, err
	}
	b := pastPage{pastRead: &r.pastRead, partitions: []row.Mutation{m}}
	return b.finish()
}

func (r *startedRead) takeCopy(old []byte, err error) {
	switch {
	case err != nil:
		r.done(nil, err)
	case len(old) > maxStartedPage:
		r.run(func() ([]byte, error) { return r.merge(r.recent, old) })
	default:
		r.done(r.merge(r.recent, old))
	}
}
