package readrepair

import (
	"bytes"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Open is rows of a partition that replicas don't agree on.
type Open struct {
	Token vnodes.Token
	Key   []byte
	Rows  [][]byte // their clustering keys; none: only its header is open
}

// maxOpenRows bounds the rows of one partition that are open.
var maxOpenRows = sizes.Vary("readrepair.maxOpenRows", 1000, 1)

// Agree compares pages of rows that replicas found by an index. There, silence about a row says nothing: the replica may have the row with another value, older or newer. So only a row that all
// found, and alike, is in the page; the others are open, and have to be read by their keys. The page ends where any replica stopped early, and behind so many partitions with open rows.
// What it gives aliases the pages.
func Agree(pages [][]byte, reverse bool, most int) (page []byte, open []Open, err error) {
	defer budget.Recover(&err, "comparing the pages of replicas")
	w := walk{order: order{reverse: reverse}, cursors: make([]cursor, len(pages))}
	if err := w.start(pages); err != nil {
		return nil, nil, err
	}
	for w.next() {
		if len(open) == most {
			w.stop = &row.Position{Token: w.token, Key: w.key}
			break
		}
		rows, alike, err := w.agree()
		if err != nil {
			return nil, nil, err
		}
		if len(rows) > 0 || !alike {
			open = append(open, Open{w.token, w.key, rows})
		}
	}
	return w.page.Finish(w.stop), open, nil
}

// agree writes the rows of the current partition that all cursors have alike, and gives the others. A header that differs leaves all rows open, since it has to be repaired, too.
func (w *walk) agree() (open [][]byte, alike bool, err error) {
	header, alike := w.cursors[w.here[0]].reader.HeaderBytes, len(w.here) == len(w.cursors)
	for _, i := range w.here {
		alike = alike && bytes.Equal(w.cursors[i].reader.HeaderBytes, header)
	}
	if alike {
		w.page.Partition(w.token, w.key, header)
	}
	err = w.eachRow(func(clustering []byte) error {
		var first row.View
		same := alike
		for n, i := range w.here {
			c := &w.cursors[i]
			if n == 0 {
				first = c.reader.Row
			}
			same = same && c.atRow(clustering) && bytes.Equal(c.reader.Row, first)
		}
		switch {
		case same:
			w.page.Row(clustering, first)
		case len(open) == maxOpenRows:
			w.stop = &row.Position{Token: w.token, Key: w.key, Clustering: clustering, Inclusive: true}
		default:
			open = append(open, clustering)
		}
		return nil
	})
	return open, alike, err
}
