package row

// WithStop gives a page that read everything asked for a stop, because more was wanted than was asked of its replica. A page that has one
// keeps it. It may change the page's bytes.
func WithStop(page []byte, stop *Position) ([]byte, error) {
	var r PageReader
	r.Reset(page)
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, err
		}
		if ev != PageEnd {
			continue
		}
		omitted := OmittedOf(page)
		switch {
		case r.Stop() != nil:
			return page, nil
		case len(page) == 0:
			page = append(page, pageVersion)
		case hasOmitted(page):
			page = page[:len(page)-omittedBytes-1]
		default:
			page = page[:len(page)-1] // tagEnd
		}
		return omitted.AppendTo(stop.Append(append(page, tagStop))), nil
	}
}

// Concat puts pages of rows behind each other as one. It ends with the first that stopped early. REQUIRES: the partitions ascend.
func Concat(pages [][]byte) ([]byte, error) {
	var w PageWriter
	w.Reset(nil)
	var r PageReader
	for _, page := range pages {
		r.Reset(page)
		for {
			event, err := r.Next()
			switch {
			case err != nil:
				return nil, err
			case event == PagePartition:
				w.Partition(r.Token, r.Key, r.HeaderBytes)
				continue
			case event == PageRow:
				w.Row(r.Clustering, r.Row)
				continue
			case event != PageEnd:
				return nil, corrupt("a page contains something other than rows")
			}
			break
		}
		if stop := r.Stop(); stop != nil {
			return w.Finish(stop), nil
		}
	}
	return w.Finish(nil), nil
}

// FirstRow gives the first row of a page; nil: it has none.
func FirstRow(page []byte) (View, error) {
	var r PageReader
	for r.Reset(page); ; {
		if event, err := r.Next(); event != PagePartition {
			return r.Row, err
		}
	}
}

// IsWhole reports whether a page has everything that was asked for.
func IsWhole(page []byte) bool {
	var r PageReader
	for r.Reset(page); ; {
		if event, err := r.Next(); err != nil || event == PageEnd {
			return err == nil && r.Stop() == nil
		}
	}
}
