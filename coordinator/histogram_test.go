package coordinator

import (
	"math"
	"testing"
	"time"
)

func TestHistogramIsWithinAnEighth(t *testing.T) {
	var h Histogram
	h.add(24 * time.Hour)
	for us := int64(0); us < math.MaxUint32; us += 1 + us/50 {
		h.add(time.Duration(us) * time.Microsecond)
		if got := h.AtRank(h.Count() - 1); got < us || got > us+us/8 {
			t.Fatalf("%d µs is shown as %d", us, got)
		}
	}
}
