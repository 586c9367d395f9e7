package load

import (
	"fmt"
	"sync"
	"time"

	"github.com/cheggaaa/pb/v3"

	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// bar shows a load on a terminal; nil shows nothing.
type bar struct {
	bar   *pb.ProgressBar
	stop  chan struct{}
	owned sync.WaitGroup
}

const barPeriod = 200 * time.Millisecond

// startBar shows the bytes of the input, where their number is known, with the rows acknowledged.
func startBar(l *loader) *bar {
	f := tty.Raw(l.o.Progress)
	if f == nil {
		return nil
	}
	template := `{{string . "table"}} {{counters . }} {{string . "rows"}}`
	if l.in.Size > 0 {
		template = `{{string . "table"}} {{bar . }} {{percent . }} {{string . "rows"}} {{rtime . "%s left"}}`
	}
	b := &bar{bar: pb.New64(l.in.Size).SetTemplateString(template).SetWriter(f).SetRefreshRate(barPeriod).Set(pb.Bytes, true), stop: make(chan struct{})}
	b.bar.Set("table", tty.Escape(l.name.String())).Set("rows", "")
	b.bar.Start()
	b.owned.Go(func() {
		tick := time.NewTicker(barPeriod)
		defer tick.Stop()
		for {
			b.show(l)
			select {
			case <-tick.C:
			case <-b.stop:
				b.show(l)
				return
			}
		}
	})
	return b
}

func (b *bar) show(l *loader) {
	s := l.summary()
	read, text := l.in.Read.Load(), fmt.Sprintf("%d rows, %d rejects, %.0f rows/s", s.Rows, s.Rejects, s.RowsPerSec)
	if sorting := l.sender.sorting.Load(); sorting > 0 { // Reading and sorting a row is about a third of its work.
		settled := float64(s.Rows + s.Rejects)
		read = int64(float64(read) * (settled + float64(sorting)/3) / (settled + float64(sorting)))
		text += fmt.Sprintf(", %d being sorted", sorting)
	}
	b.bar.SetCurrent(read)
	b.bar.Set("rows", text)
}

func (b *bar) finish() {
	if b == nil {
		return
	}
	close(b.stop)
	b.owned.Wait()
	b.bar.Finish()
}
