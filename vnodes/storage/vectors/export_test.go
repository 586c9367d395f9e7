package vectors

// The tests run a whole engine, which imports this package. So they are in another package, and see these.

const (
	MinRebuildChanges    = minRebuildChanges
	WalkShare, TuneShare = walkShare, tuneShare
)

var HashIn, HashOfVector = hashIn, hashOfVector

func (sr *Searcher) Store() Store        { return sr.store }
func (sr *Searcher) Options() Options    { return sr.options }
func (sr *Searcher) Approximate() uint64 { return sr.approximate.Load() }
func (sr *Searcher) Exact() uint64       { return sr.exact.Load() }
func (sr *Searcher) Builds() uint64      { return sr.builds.Load() }
func (sr *Searcher) ListBytes() int64    { return sr.lists.bytes() }

func (sr *Searcher) LimitLists(bytes int64)    { sr.lists.most = bytes }
func (sr *Searcher) LimitSketches(bytes int64) { sr.sketches.most = bytes }

func (x *Index) StateKey() []byte   { return x.link.StateKey }
func (x *Index) SetChanges(n int64) { x.kept.changes.Store(n) }

// Generations returns the number of the current generation, and the highest so far.
func (x *Index) Generations() (current, last uint32) {
	s := x.kept.state.Load()
	return s.current.number, s.last
}
