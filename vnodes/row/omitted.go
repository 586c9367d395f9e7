package row

// Omitted describes the dead entries that a replica has left out of a page. If Count and Sum are equal in the pages of
// several replicas, they have omitted the same entries, and the pages can be merged without them. Sum may also cover live
// rows that fail a filter (storeapi.ReadSpec.Equal), which Count doesn't.
//
// A page that has omitted something has another version, and a trailer (little-endian):
//
//	| version u8 = 2 | entries | end | count u64 | sum u64 | examined u32 |
type Omitted struct {
	Count int
	Sum   uint64 // of the entries' hashes
	// Examined is how many of the entries the replica has read one by one. It depends on the replica's caches.
	Examined int
}

const (
	omittingVersion = 2
	examinedBytes   = 4
	omittedBytes    = 8 + 8 + examinedBytes
)

func hasOmitted(page []byte) bool { return len(page) > omittedBytes && page[0] == omittingVersion }

// AppendTo adds the trailer to a finished page, unless nothing was omitted. It changes the page's bytes.
func (o Omitted) AppendTo(page []byte) []byte {
	if o.Count == 0 && o.Sum == 0 {
		return page
	}
	page[0] = omittingVersion
	return le.AppendUint32(le.AppendUint64(le.AppendUint64(page, uint64(o.Count)), o.Sum), uint32(o.Examined))
}

// OmittedOf returns what a page has omitted.
func OmittedOf(page []byte) Omitted {
	if !hasOmitted(page) {
		return Omitted{}
	}
	trailer := page[len(page)-omittedBytes:]
	return Omitted{Count: int(le.Uint64(trailer)), Sum: le.Uint64(trailer[8:]), Examined: int(le.Uint32(trailer[16:]))}
}

// Comparable returns the part of a page that is equal on replicas with equal data.
func Comparable(page []byte) []byte {
	if hasOmitted(page) {
		return page[:len(page)-examinedBytes]
	}
	return page
}

// LastExpiry returns the latest expiry of the row's cells in unix seconds, or Ever if no cell has one.
func (v View) LastExpiry() int64 {
	last := int64(Ever)
	if !v.HasExpiry() {
		return last
	}
	x := v.Index()
	for i := range x.n {
		if c := x.At(i); c.Expiry != NoExpiry {
			last = max(last, c.Expiry)
		}
	}
	return last
}
