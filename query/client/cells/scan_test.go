package cells

import (
	"testing"
	"time"
)

func TestPageSizeAdapts(t *testing.T) {
	p := pageSize{rows: firstPage, limit: mostPage}
	read := func(pages, tolerated, rowBytes int, rowTime time.Duration) (failures int) {
		for range pages {
			if p.rows > tolerated {
				failures++
				p.shrink()
			} else {
				p.adapt(p.rows, p.rows*rowBytes, time.Duration(p.rows)*rowTime)
			}
		}
		return failures
	}
	if failures := read(1000, 1, 0, 0); failures > 40 {
		t.Errorf("%d of 1000 pages failed", failures)
	}
	if read(500, mostPage, 0, 0); p.rows != min(mostPage, pageBytes) {
		t.Errorf("after the tombstones, pages have %d rows", p.rows)
	}
	if read(1, mostPage, 0, pageTime/100); p.rows > 100 {
		t.Errorf("slow pages have %d rows", p.rows)
	}
	if read(1, mostPage, pageBytes, 0); p.rows != 1 {
		t.Errorf("pages have %d wide rows", p.rows)
	}
}
