package row

// Lifetime says when a cell expires. With the zero value it never does.
type Lifetime struct {
	TTL    int32
	Expiry int64
}

// Longest returns the lifetime of the live cell in a span that expires last, and whether there is one.
func (x *Index) Longest(from, to int, now int64) (l Lifetime, found bool) {
	for i := from; i < to; i++ {
		switch cell := x.At(i); {
		case !cell.LiveAt(now):
		case cell.Expiry == NoExpiry:
			return Lifetime{}, true
		case cell.Expiry > l.Expiry:
			l, found = Lifetime{cell.TTL, cell.Expiry}, true
		}
	}
	return l, found
}
