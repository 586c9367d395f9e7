package seriesstore

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/series"
)

// A head is wide if it is full before its series have more than a few rows each, as with a million active series.
// Merging each series' small chunks would then read and rewrite all of them for every few rows. So those rows become
// small chunks without any read, and each pack settles the next part of the tokens instead. That also spreads the cost
// of settling, which would hold up writes for a minute.
const wideRows = 4 // of a series

var (
	wideSeries = sizes.Vary("seriesstore.wideSeries", 1024, 2)
	// maxWidePacks bounds the packs of one turn through the tokens, and so the small chunks of a series.
	maxWidePacks = sizes.Vary("seriesstore.maxWidePacks", 256, 1)
)

func isWide(h *series.Head) bool {
	return h != nil && h.Series() >= wideSeries && h.Rows() <= wideRows*h.Series()
}

// settleNextPart settles so many tokens that one turn through them takes about settleEvery, or less.
func (p *packer) settleNextPart() error {
	s, now := p.s, time.Now()
	s.mu.RLock()
	share := max(1/float64(maxWidePacks), now.Sub(s.unsettled).Seconds()/settleEvery.Seconds())
	s.mu.RUnlock()
	part := vnodes.Range{Start: s.settledTo, End: vnodes.MaxToken}
	if end := float64(part.Start) + share*math.MaxUint64; end < math.MaxInt64 {
		part.End = vnodes.Token(end)
	}
	if err := p.pass(series.HeadView{}, &part); err != nil {
		return err
	}
	if s.settledTo = part.End; part.End == vnodes.MaxToken {
		s.settledTo = vnodes.MinToken
	}
	return p.commit(func() { s.unsettled = now })
}
