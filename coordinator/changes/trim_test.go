package changes

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

const second = 1_000_000

// storedStream has a batch for each second from 1 to 1000, which was published then, or at the end of an outage.
type storedStream struct {
	outageFrom, outageTo int64
	reads                int
	err                  error
}

func batchEnd(seconds int64) Position { return onTime(idAt(seconds * second)) }

func (s *storedStream) lastBatch(after, through Position) (*batch, error) {
	s.reads++
	for at := int64(1000); at > 0 && s.err == nil; at-- {
		if end := batchEnd(at); end.after(after) && !end.after(through) {
			if at >= s.outageFrom {
				at = max(at, s.outageTo)
			}
			return &batch{Changes: []Change{{Position: end}}, published: at * second}, nil
		}
	}
	return nil, s.err
}

func TestTrimmingKeepsTheRetention(t *testing.T) {
	for _, c := range []struct {
		name                          string
		keep, now, watermark, indexed int64 // in seconds, like want
		want                          int64
	}{
		{name: "by the clock", now: 900, watermark: 1000, want: 740},
		{name: "by the watermark, if that is behind", now: 5000, watermark: 1000, want: 840},
		{name: "not what the history lacks", keep: 1, now: 1000, watermark: 1000, indexed: 300, want: 300},
		{name: "nothing is old enough", now: 200, watermark: 1000, want: 100},
	} {
		log := &schema.ChangeLog{TTL: 160, Keep: c.keep}
		h := head{Watermark: EndOf(c.watermark * second), Last: batchEnd(1000), Trimmed: batchEnd(100)}
		got, err := new(trimmer).search(log, h, c.now*second, c.indexed*second, new(storedStream).lastBatch)
		if err != nil || got != batchEnd(c.want) {
			t.Errorf("%s: trimmed to %v, %v, want second %d", c.name, got, err, c.want)
		}
	}
}

func TestRetentionCountsFromPublication(t *testing.T) {
	s := &storedStream{outageFrom: 600, outageTo: 990}
	h := head{Watermark: EndOf(1000 * second), Last: batchEnd(1000)}
	got, err := new(trimmer).search(&schema.ChangeLog{TTL: 160}, h, 1000*second, 0, s.lastBatch)
	if err != nil || got == h.Trimmed || !batchEnd(s.outageFrom).after(got) || s.reads > 12 {
		t.Errorf("trimmed to %v in %d reads, %v; want a batch before the outage, in a few reads", got, s.reads, err)
	}
}

func TestTrimmingSearchesSeldomAndReportsErrors(t *testing.T) {
	log, s := &schema.ChangeLog{TTL: 10 * trimsPerRetention}, new(storedStream)
	h := head{Watermark: EndOf(1000 * second), Last: batchEnd(1000)}
	var trim trimmer
	for now := int64(500); now < 600; now++ {
		var err error
		if h.Trimmed, err = trim.search(log, h, now*second, 0, s.lastBatch); err != nil {
			t.Fatal(err)
		}
	}
	if s.reads != 10 {
		t.Errorf("%d reads in 100 s, want one every 10 s", s.reads)
	}
	s.err = errors.New("no quorum")
	if got, err := trim.search(log, h, 700*second, 0, s.lastBatch); !errors.Is(err, s.err) || got != h.Trimmed {
		t.Errorf("after a failed read: trimmed to %v, %v", got, err)
	}
}
