package changes

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// An image is a row at a position of the log: the merge of all changes up to there, and of what the table had when its
// history began. This file reads images from the history. So they are the same on every node and in every attempt, and
// a write that loses to an earlier one changes no image.

// Image is a row with its timestamps and tombstones.
type Image struct{ Cells, Statics row.View }

// RowImages is a row just before a position, and at that position. Its bytes must not be changed.
type RowImages struct {
	Token           vnodes.Token
	Key, Clustering []byte
	Before, After   Image
}

// imageMargin is how long after the history's period an image can still be read.
const imageMargin = agingMargin / 4

// imagesSince returns the time after which a history has the image of every position.
func imagesSince(log *schema.ChangeLog, h schema.History, now int64) int64 {
	since := h.Since
	if h.Filler == (vnodes.HostID{}) { // it began empty, and has the first changes also of a node whose clock is behind
		since -= schema.ClockMargin.Microseconds()
	}
	return max(since, now-log.Keep*1e6)
}

// EarliestImage returns the first position at which a table's rows can be read. REQUIRES: its history has begun.
func (s *Service) EarliestImage(log *schema.ChangeLog) Position {
	return EndOf(imagesSince(log, log.History[0], s.Clock.Tentative()))
}

// imagesAt returns the history that has the images of a storage at a position.
func (s *Service) imagesAt(log, base row.StorageID, at Position) (*schema.Table, schema.History, error) {
	t, now := s.Cluster.View().TableOfLog(log), s.Clock.Tentative()
	if t == nil {
		return nil, schema.History{}, ErrLogGone
	}
	for _, h := range t.Log.History {
		if h.Base != base || h.Since == 0 {
			continue
		}
		if since := imagesSince(t.Log, h, now-imageMargin.Microseconds()); at.Time < since {
			return nil, h, &ExpiredError{Trimmed: time.UnixMicro(since)}
		}
		return t, h, nil
	}
	return nil, schema.History{}, &ExpiredError{Trimmed: time.UnixMicro(at.Time)}
}

// imageWalk reads the images of one storage of a table at one position.
type imageWalk struct {
	*Walk
	position Position
}

func (s *Service) openImages(log, base row.StorageID, at Position) (*imageWalk, error) {
	t, h, err := s.imagesAt(log, base, at)
	if err != nil {
		return nil, err
	}
	w, err := s.walkOf(t, h)
	if err != nil {
		return nil, err
	}
	w.until, w.sources[0].since = at.Time, at.Time-1
	w.headers.End = append(rowKey(kindHeader, at), 0)
	w.read = func(ctx context.Context, r coordinator.ReadRequest) (page []byte, err error) {
		err = Persist(ctx, func() (err error) {
			s.imageReads.Add(1)
			page, err = s.readHidden(ctx, r)
			return err
		})
		if _, _, gone := s.imagesAt(log, base, at); gone != nil { // the copy may have later changes by now
			return nil, gone
		}
		return page, err
	}
	return &imageWalk{w, at}, nil
}

// each calls visit with the rows that a spec selects, until it returns false. They include rows that exist on neither
// side of the position. The static row of a partition comes first, with a nil Clustering.
func (w *imageWalk) each(ctx context.Context, spec storeapi.ReadSpec, visit func(*RowImages) (more bool, err error)) error {
	first, last := streamsOf(w.table.Log, &spec)
	err := Persist(ctx, func() error { return w.s.awaitIndexed(ctx, w.table.Log, first, last, w.until) })
	if err != nil {
		return err
	}
	parts := [][]storeapi.Slice{nil}
	if len(spec.Slices) > 0 {
		parts = slices.Collect(slices.Chunk(spec.Slices, maxRowSlices))
	}
	more := true
	for i := 0; i < len(parts) && more && err == nil; i++ {
		spec.Slices = parts[i]
		err = w.rows(ctx, &spec, func(h *RowHistory) (bool, error) {
			images, err := w.replay(ctx, h)
			if err == nil {
				more, err = visit(images)
			}
			return more, err
		})
	}
	return err
}

func (w *imageWalk) replay(ctx context.Context, h *RowHistory) (*RowImages, error) {
	r := &RowImages{Token: h.Token, Key: h.Key, Clustering: h.Clustering}
	return r, h.Steps(ctx, func(step *Step) (err error) {
		if step.after(w.position) {
			return nil
		}
		if r.After.Cells, err = mergeStep(r.After.Cells, step.PurgedCells, step.Cells); err == nil {
			r.After.Statics, err = mergeStep(r.After.Statics, step.PurgedStatics, step.Statics)
		}
		if step.Position != w.position {
			r.Before = r.After
		}
		return err
	})
}

// eachRow is each without the static rows.
func (w *imageWalk) eachRow(ctx context.Context, spec storeapi.ReadSpec, visit func(*RowImages) error) error {
	return w.each(ctx, spec, func(r *RowImages) (bool, error) {
		if r.Clustering == nil {
			return true, nil
		}
		return true, visit(r)
	})
}

// eachRowOfStreams is eachRow for the tokens after a boundary in some streams; nil: all.
func (w *imageWalk) eachRowOfStreams(ctx context.Context, streams []int, after vnodes.Token, visit func(*RowImages) error) error {
	for i := range w.table.Log.Streams {
		tokens := w.table.Log.Tokens(i)
		if tokens.Start = max(tokens.Start, after); tokens.Start >= tokens.End || streams != nil && !slices.Contains(streams, i) {
			continue
		}
		if err := w.eachRow(ctx, storeapi.ReadSpec{Range: tokens}, visit); err != nil {
			return err
		}
	}
	return nil
}

// Snapshot visits the rows that some streams have at a position, in the order of their tokens, from after a token on.
// It also visits rows that were deleted.
func (s *Service) Snapshot(ctx context.Context, log *schema.ChangeLog, streams []int, at Position, after vnodes.Token,
	visit func(*RowImages) error) error {
	r := s.Read(log, streams, at.previous(), 0)
	r.until = at
	settling, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for page := (Page{}); !page.Done; { // only the log says whether a TRUNCATE is before the position
		err := Persist(settling, func() (err error) {
			page, err = r.Next(settling)
			return err
		})
		if err != nil {
			return err
		}
	}
	w, err := s.openImages(log.Storage, r.storage, at)
	if err != nil {
		return err
	}
	return w.eachRowOfStreams(ctx, streams, after, visit)
}

// Truncated visits the rows of some streams that the TRUNCATE before a change has deleted.
func (s *Service) Truncated(ctx context.Context, log *schema.ChangeLog, streams []int, e *Event, visit func(*RowImages) error) error {
	w, err := s.openImages(log.Storage, e.Former, e.Position)
	if err != nil {
		return err
	}
	return w.eachRowOfStreams(ctx, streams, vnodes.MinToken, func(r *RowImages) error {
		r.After = Image{}
		return visit(r)
	})
}

// decodeChange also returns the slices of the rows that a change may touch. The marker of a TRUNCATE has none.
func decodeChange(c *Change) (m row.Mutation, header row.Header, reach []storeapi.Slice, err error) {
	if m, _, err = row.DecodeMutation(c.Mutation); err == nil {
		header, err = row.DecodeHeader(m.Header)
	}
	switch {
	case err != nil || len(m.Key) == 0:
		return m, header, nil, err
	case header.Deletion != row.NoDeletion || len(header.Static) > 0:
		return m, header, []storeapi.Slice{{}}, nil
	}
	for _, r := range header.Ranges {
		s := storeapi.Slice{Start: r.Start}
		if len(r.End) > 0 {
			s.End = r.End
		}
		reach = append(reach, s)
	}
	for _, e := range m.Rows {
		reach = append(reach, sliceOfRow(e.Clustering))
	}
	return m, header, JoinSlices(reach), nil
}

func sliceOfRow(clustering []byte) storeapi.Slice {
	return storeapi.Slice{Start: clustering, End: append(bytes.Clone(clustering), 0)}
}
