package row

// Joiner makes one page of the pages of consecutive ranges. It appends to the first page in place.
type Joiner struct {
	Now      int64 // unix seconds: which rows are live
	RowLimit int   // pages after the first are cut at so many live rows in all; 0: no limit

	// What has been added so far.
	Rows, Partitions int
	Counted          int // rows that pages give only the number of
	Omitted          Omitted

	page []byte // without its end
}

// Add appends a page. If it returns a stop, the page has stopped early or was cut, and no other page may follow.
func (j *Joiner) Add(page []byte) (stop *Position, err error) {
	if len(page) == 0 {
		page = []byte{pageVersion, tagEnd}
	}
	o := OmittedOf(page)
	j.Omitted = Omitted{j.Omitted.Count + o.Count, j.Omitted.Sum + o.Sum, j.Omitted.Examined + o.Examined}
	end, stop, err := j.count(page)
	switch {
	case err != nil:
	case j.page == nil:
		j.page = page[:end]
	default:
		j.page = append(j.page, page[1:end]...)
	}
	return stop.Clone(), err
}

// count counts the entries of a page up to the row limit, and returns the offset at which they end.
func (j *Joiner) count(page []byte) (end int, stop *Position, err error) {
	size := len(page)
	if hasOmitted(page) {
		size -= omittedBytes
	}
	var r PageReader
	r.Reset(page)
	forStatics := 0 // 1 while a partition counts as a row because of its static cells
	for end = 1; ; {
		event, err := r.Next()
		if err != nil || event == PageEnd {
			return end, r.Stop(), err
		}
		before := end
		end = size - len(r.rest)
		switch event {
		case PagePartition:
			if j.isFull() && stop != nil {
				return before, stop, nil
			}
			j.Partitions++
			if forStatics = 0; len(r.Header.Static) > 0 && r.Header.Static.LiveAt(j.Now) {
				if j.Rows, forStatics = j.Rows+1, 1; j.isFull() {
					stop = &Position{Token: r.Token, Key: r.Key, Done: true}
				}
			}
		case PageRow:
			if !r.Row.LiveAt(j.Now) {
				continue
			}
			if j.Rows, forStatics = j.Rows+1-forStatics, 0; j.isFull() {
				return end, r.afterRow(), nil
			}
		case PageCount:
			j.Counted += r.Count
		case PagePicked, PageSamples:
			j.Rows, forStatics = j.Rows+r.Count-forStatics, 0
		}
	}
}

func (j *Joiner) isFull() bool { return j.page != nil && j.RowLimit > 0 && j.Rows >= j.RowLimit }

// afterRow returns the position after the current row. A row without a clustering key is its partition's only one.
func (r *PageReader) afterRow() *Position {
	if len(r.Clustering) == 0 {
		return &Position{Token: r.Token, Key: r.Key, Done: true}
	}
	return &Position{Token: r.Token, Key: r.Key, Clustering: r.Clustering}
}

// Finish ends the page at a stop, which is nil if everything was read. REQUIRES: a page was added.
func (j *Joiner) Finish(stop *Position) []byte {
	w := PageWriter{buf: j.page}
	return j.Omitted.AppendTo(w.Finish(stop))
}
