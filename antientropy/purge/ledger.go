package purge

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ErrOutdated says that a data directory is a copy from before a purge: it may hold rows whose deletions are gone everywhere else.
var ErrOutdated = errors.New("this data directory is older than the cluster's last tombstone purge")

// ledger is what a node keeps of purging. It is two system entries, written together. The second value of the
// first entry has the tokens of all marks in their order.
//
//	| version u8 = 1 | msgpack: [[storage id, since, witnessed, [[from, until, oldest], …]], …] | msgpack: [[[end, marked], …], …] |
//	| version u8 = 1 | msgpack: [steady time, [[storage id, round], …]] |
type ledger map[row.StorageID]*account

const (
	ledgerKey   = "purge"
	roundsKey   = "purge-rounds"
	acceptedKey = "purge-accepted" // the metadata epoch up to which accept_outdated_data has excused this directory

	ledgerVersion  = 1
	messageVersion = 2
)

// rounds is the ledger's second entry.
type rounds struct {
	Time      int64
	Witnessed []witnessedRound
}

type witnessedRound struct {
	Table row.StorageID
	Round uint64
}

// account is one table's. Times are µs.
type account struct {
	Table     row.StorageID
	Since     int64 // this node has watched its writes
	Witnessed int64 // the newest horizon up to which this directory holds all that its ranges' other owners do
	Marks     []mark
	// Round is the metalog.Agreement.Round of the newest round witnessed: once a table was reopened, timestamps don't order its rounds.
	Round uint64 `msgpack:"-"`
}

// mark is the oldest timestamp that clients wrote in a span of time, and where they wrote old ones.
type mark struct {
	From, Until, Oldest int64
	Tokens              row.Spans[bool] `msgpack:"-"`

	added int // how many of Tokens no earlier mark had
}

// maxMarkSpans bounds the spans of a mark's tokens. Beyond it, the mark covers the whole table.
var maxMarkSpans = sizes.Vary("purge.maxMarkSpans", 512, 3)

// marksPerGrace is how many spans a grace is cut into, and how many rounds it has at most.
const marksPerGrace = 8

func (a *account) note(now, grace, oldest int64, tokens vnodes.Range) {
	if n := len(a.Marks); n == 0 || now-a.Marks[n-1].From >= grace/marksPerGrace {
		a.Marks = append(a.Marks, mark{From: now, Oldest: oldest})
	}
	m := &a.Marks[len(a.Marks)-1]
	if !slices.ContainsFunc(a.Marks, func(m mark) bool { return row.AllHave(m.Tokens, tokens, true) }) {
		m.added++
	}
	m.Until, m.Oldest, m.Tokens = now, min(oldest, m.Oldest), row.Union(m.Tokens, row.TokensOf(tokens))
	if len(m.Tokens) > maxMarkSpans {
		m.Tokens = row.OneSpan(true)
	}
}

// setBack moves the times that lie ahead to now: the clock was set back, and purging would wait until it is there again.
func (a *account) setBack(now int64) {
	a.Since = min(a.Since, now)
	for i := range a.Marks {
		m := &a.Marks[i]
		m.From, m.Until = min(m.From, now), min(m.Until, now)
	}
}

// limit is how far the horizon may go: a grace below now, and below all that clients wrote in the last one.
func (a *account) limit(now, grace int64) int64 {
	a.Marks = slices.DeleteFunc(a.Marks, func(m mark) bool { return m.Until < now-grace })
	for _, m := range a.Marks {
		now = min(now, m.Oldest)
	}
	return max(now, row.NoDeletion+grace) - grace
}

// marked returns the tokens at which limit applies. While old timestamps keep reaching further partitions, as in a
// backfill, these are all tokens: a round would only cause more reopenings.
func (a *account) marked() (tokens row.Spans[bool]) {
	added := 0
	for _, m := range a.Marks {
		tokens, added = row.Union(tokens, m.Tokens), added+m.added
	}
	if added > metalog.MaxReopenedTokens {
		return row.OneSpan(true)
	}
	return tokens
}

// highestLimit is how far the horizon may go at any token.
func (a *account) highestLimit(now, grace int64) int64 {
	if limit := a.limit(now, grace); row.AllHave(a.marked(), row.AllTokens, true) {
		return limit
	}
	return now - grace
}

func encode(version byte, values ...any) []byte {
	buf := bytes.NewBuffer([]byte{version})
	e := msgpack.NewEncoder(buf)
	e.UseArrayEncodedStructs(true)
	_ = e.EncodeMulti(values...) // numbers, texts and lists of them, into memory
	return buf.Bytes()
}

// decode reads the values of encode. All but the first may be missing.
func decode(version byte, b []byte, into ...any) error {
	if len(b) == 0 || b[0] != version {
		return fmt.Errorf("purge: %w", row.ErrVersion)
	}
	rest := bytes.NewReader(b[1:])
	d := msgpack.NewDecoder(rest)
	for i := 0; i < len(into) && (i == 0 || rest.Len() > 0); i++ {
		if err := d.Decode(into[i]); err != nil {
			return err
		}
	}
	return nil
}

// load decodes a system entry, if there is one.
func load(s storeapi.System, key string, into ...any) error {
	raw, err := s.GetSystem(key)
	if err != nil || raw == nil {
		return err
	}
	return decode(ledgerVersion, raw, into...)
}

// loadLedger also returns the steady time at which the ledger was stored; 0: unknown.
func loadLedger(s storeapi.System) (ledger, int64, error) {
	var list []account
	var marked []row.Spans[bool]
	var more rounds
	err := errors.Join(load(s, ledgerKey, &list, &marked), load(s, roundsKey, &more))
	l := ledger{}
	for i := range list {
		l[list[i].Table] = &list[i]
		for j := range list[i].Marks {
			if list[i].Marks[j].Tokens = row.OneSpan(true); len(marked) > 0 {
				list[i].Marks[j].Tokens, marked = marked[0], marked[1:]
			}
		}
	}
	for _, w := range more.Witnessed {
		if a := l[w.Table]; a != nil {
			a.Round = w.Round
		}
	}
	return l, more.Time, err
}

// store writes the ledger if it has changed. That syncs all that was written before, whatever commitlog_sync says.
func (p *Purger) store() error {
	p.storing <- struct{}{}
	defer func() { <-p.storing }()
	p.mu.Lock()
	if !p.mu.dirty {
		p.mu.Unlock()
		return nil
	}
	var list []*account
	var marked []row.Spans[bool]
	more := rounds{Time: p.mu.clock.latest()}
	for _, id := range slices.Sorted(maps.Keys(p.mu.ledger)) {
		a := p.mu.ledger[id]
		list = append(list, a)
		for _, m := range a.Marks {
			marked = append(marked, m.Tokens)
		}
		if a.Round != 0 {
			more.Witnessed = append(more.Witnessed, witnessedRound{id, a.Round})
		}
	}
	pairs := []storeapi.Pair{
		{Key: ledgerKey, Value: encode(ledgerVersion, list, marked)},
		{Key: roundsKey, Value: encode(ledgerVersion, &more)},
	}
	p.mu.dirty = false
	p.mu.Unlock()
	err := p.System.PutSystem(pairs...)
	if err != nil {
		p.mu.Lock()
		p.mu.dirty = true
		p.mu.Unlock()
	}
	return err
}

// watch follows the schema, and notes what clients wrote with old timestamps.
func (p *Purger) watch(st *metalog.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if len(p.mu.ledger) > 0 && p.mu.clock.due() {
		p.mu.dirty = true
	}
	backdated := p.Node.Backdated(now - p.Interval.Microseconds()/2)
	for _, t := range tablesOf(st) {
		if p.mu.ledger[t.Storage] == nil {
			p.mu.ledger[t.Storage], p.mu.dirty = &account{Table: t.Storage, Since: now, Witnessed: row.NoDeletion}, true
		}
		h := st.Horizons.Of(t.Storage)
		if p.mu.tables[t.Storage] == nil {
			p.mu.tables[t.Storage] = &table{census: storeapi.EmptyCensus, changed: h.Changed, closedAt: now, countAt: now + p.Interval.Microseconds()/2}
		}
		p.mu.ledger[t.Storage].setBack(now)
		p.followHorizons(st, t, now)
		for tokens, oldest := range backdated[t.Storage] {
			if oldest < p.mu.looked-p.grace(t)/2 {
				p.mu.ledger[t.Storage].note(now, p.grace(t), oldest, tokens)
				p.mu.dirty = true
			}
		}
	}
	p.mu.looked = now
	for id := range p.mu.ledger {
		if st.IsDropped(id) {
			delete(p.mu.ledger, id)
			delete(p.mu.tables, id)
		}
	}
}

// followHorizons notes when a round begins, and keeps what was reopened open for a whole grace, so that a token is
// reopened once a grace at most. REQUIRES: mu.
func (p *Purger) followHorizons(st *metalog.State, s *schema.Table, now int64) {
	t, a, highest := p.mu.tables[s.Storage], p.mu.ledger[s.Storage], st.Horizons.Of(s.Storage)
	if highest.Changed <= t.changed {
		return
	}
	reopened := false
	for tokens, h := range row.EachSpan(st.Horizons.Spans(s.Storage)) {
		switch {
		case h.Changed <= t.changed:
		case h.Closed != row.NoDeletion:
			t.closedAt = now
		case highest.Closed == row.NoDeletion:
			a.Since, reopened = now, true
		default:
			a.note(now, p.grace(s), row.NoDeletion, tokens)
			reopened = true
		}
	}
	if t.changed = highest.Changed; reopened {
		p.mu.dirty = true
		p.reopened()
	}
}

// witnessed reports whether the directory took part in an agreement.
func (a *account) witnessed(last metalog.Agreement) bool {
	return a != nil && a.Witnessed >= last.Purged && a.Round >= last.Round
}

// Outdated gives ErrOutdated where a state has an agreement that this member took part in, and its directory doesn't know of it.
func Outdated(s storeapi.System, self vnodes.HostID, st *metalog.State) error {
	m, member := st.Member(self)
	if !member {
		return nil
	}
	var accepted uint64
	l, _, err := loadLedger(s)
	if err := errors.Join(err, load(s, acceptedKey, &accepted)); err != nil {
		return err
	}
	for _, t := range tablesOf(st) {
		if last := st.LastAgreement(t.Storage, self); max(m.Joined, accepted) < last.Epoch && !l[t.Storage].witnessed(last) {
			return fmt.Errorf("%w (table %s), and would bring deleted rows back", ErrOutdated, t.FullName())
		}
	}
	return nil
}

// AcceptOutdated notes durably that the operator wants this directory although it missed agreements of a state. Outdated no longer objects to those.
func AcceptOutdated(s storeapi.System, st *metalog.State) error {
	return s.PutSystem(storeapi.Pair{Key: acceptedKey, Value: encode(ledgerVersion, st.Epoch)})
}
