package row

// PageMutations turns a page into the mutations that write it, and gives where it stopped.
func PageMutations(id StorageID, page []byte) ([]Mutation, *Position, error) {
	var r PageReader
	r.Reset(page)
	var ms []Mutation
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, nil, err
		}
		switch ev {
		case PageEnd:
			return ms, r.Stop(), nil
		case PagePartition:
			ms = append(ms, Mutation{Storage: id, Token: r.Token, Key: r.Key, Header: r.HeaderBytes})
		case PageRow:
			m := &ms[len(ms)-1]
			m.Rows = append(m.Rows, Entry{Clustering: r.Clustering, Fragment: r.Row})
		}
	}
}
