package stream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// OpSurvey's request has the ranges in Intervals, and the tables in Record, as u32 BE. Each table is asked about each
// range. The response has one list for each of the first tables, as many as one step reads:
//
//	| flags | for each range that has rows or Paxos state: its index << rangeFlagBits | flags, items, hash |
//
// A large range has an estimate of its bytes in place of the items.
const (
	tableReadable   = 1 << iota // without it nothing is known of the table
	tablePaxosKnown             // only moves ask about Paxos state
)

const (
	rangeLarge = 1 << iota // it is larger than a page, or was not read
	rangePaxosState
	rangeFlagBits = iota
)

const (
	// surveyTables bounds the tables of a request.
	surveyTables = 1024
	// surveyTimeout bounds a request. It is short, because a survey that fails only leaves its ranges to sessions.
	surveyTimeout = 3 * maxHeld
)

// groupTables is how many tables this node puts into one request.
var groupTables = sizes.Vary("stream.groupTables", surveyTables, 2)

// TableRange is one range of one table. The range does not wrap.
type TableRange struct {
	Table row.StorageID
	Range vnodes.Range
}

// Summary is what a survey found in a TableRange on one node. The zero value says that nothing is known.
type Summary struct {
	Small        bool // the range fits into a page, and Items and Hash are its sum
	NoPaxosState bool // the range had no state of lightweight transactions before it was read
	Items, Hash  uint64
	Bytes        uint64 // of a small range's keys and rows, on this node only; of a large range, an estimate
}

// Empty reports whether the range is known to hold nothing.
func (s Summary) Empty() bool { return s.Small && s.Items == 0 }

// Equal reports whether two nodes are known to hold the same rows.
func (s Summary) Equal(o Summary) bool {
	return s.Small && o.Small && s.Items == o.Items && s.Hash == o.Hash
}

// RangeSurvey sums up many ranges of many tables at once, so that those which are empty, or small and equal, need neither a
// session nor a stream. It reads an empty table once, and at most about a page of each range.
//
// A survey never fails. What it can't find out stays unknown, and the session or stream reports the cause.
type RangeSurvey struct {
	Needs, Ring uint64 // as in Session, for all tables
	Now         int64
	Store       Store
	Transport   rpc.Transport
	Pace        *Pace
	Urgent      bool
}

// surveyGroup is tables that are asked about the same ranges.
type surveyGroup struct {
	ivs    []merkle.Interval
	tables []row.StorageID
	places [][]int // for each table and range, the index among the caller's
}

// groupRanges groups the ranges for requests. Ranges of one table must not overlap.
func groupRanges(all []TableRange) (groups []*surveyGroup) {
	var tables []row.StorageID
	byTable := map[row.StorageID][]int{}
	for i, r := range all {
		if byTable[r.Table] == nil {
			tables = append(tables, r.Table)
		}
		byTable[r.Table] = append(byTable[r.Table], i)
	}
	open := map[string]*surveyGroup{}
	var ivs []merkle.Interval
	for _, table := range tables {
		sorted := byTable[table]
		slices.SortFunc(sorted, func(a, b int) int { return all[a].Range.Lower().Compare(all[b].Range.Lower()) })
		for places := range slices.Chunk(sorted, merkle.MaxIntervals) {
			ivs = ivs[:0]
			for _, i := range places {
				ivs = append(ivs, merkle.OfRange(all[i].Range, 1))
			}
			key := string(merkle.AppendIntervals(nil, ivs))
			g := open[key]
			if g == nil || len(g.tables) == groupTables {
				g = &surveyGroup{ivs: slices.Clone(ivs)}
				open[key], groups = g, append(groups, g)
			}
			g.tables, g.places = append(g.tables, table), append(g.places, places)
		}
	}
	return groups
}

// Own surveys this node. It says nothing about Paxos state.
func (s *RangeSurvey) Own(ctx context.Context, all []TableRange) []Summary {
	found := make([]Summary, len(all))
	ctx, _, end := sched.Join(ctx)
	defer end()
	scan := scanner{store: s.Store, now: s.Now, pace: s.Pace}
	for _, g := range groupRanges(all) {
		for i, table := range g.tables {
			scan.table = table
			if sums, err := scan.survey(ctx, g.ivs); err == nil {
				for j, place := range g.places[i] {
					found[place] = sums[j]
				}
			}
		}
	}
	if scan.awaitDurable(ctx) != nil {
		clear(found)
	}
	return found
}

// Of surveys a peer. It gives up at the first request that fails.
func (s *RangeSurvey) Of(ctx context.Context, peer rpc.Peer, all []TableRange) []Summary {
	found, groups := make([]Summary, len(all)), groupRanges(all)
	_ = Each(ctx, 1, len(groups), func(ctx context.Context, i int) error { // the rest stays unknown
		return s.ask(ctx, peer, groups[i], found)
	})
	return found
}

// ask surveys one group, in as many requests as it takes.
func (s *RangeSurvey) ask(ctx context.Context, peer rpc.Peer, g *surveyGroup, found []Summary) error {
	session := &Session{Table: g.tables[0], Needs: s.Needs, Ring: s.Ring, Now: s.Now, Transport: s.Transport, Urgent: s.Urgent}
	r := remote{s: session, peer: peer}
	for done := 0; done < len(g.tables); {
		q := Request{Op: OpSurvey, Intervals: merkle.AppendIntervals(nil, g.ivs)}
		for _, table := range g.tables[done:] {
			q.Record = binary.BigEndian.AppendUint32(q.Record, uint32(table))
		}
		reply, err := r.call(ctx, rpc.VerbTree, &q)
		if err != nil {
			return err
		}
		lists, err := merkle.DecodeLists(reply.Lists)
		if err != nil {
			return err
		}
		if len(lists) == 0 || done+len(lists) > len(g.tables) {
			return fmt.Errorf("a survey of %d tables, where %d were asked for", len(lists), len(g.tables)-done)
		}
		for _, list := range lists {
			if err := decodeSummaries(list, g.places[done], found); err != nil {
				return err
			}
			done++
		}
	}
	return nil
}

// decodeSummaries puts one table's summaries at their places. It changes nothing if the list is malformed.
func decodeSummaries(list []uint64, places []int, found []Summary) error {
	if len(list)%3 != 1 {
		return errors.New("a truncated survey")
	}
	for i := 1; i < len(list); i += 3 {
		if list[i]>>rangeFlagBits >= uint64(len(places)) {
			return fmt.Errorf("a survey of range %d of %d", list[i]>>rangeFlagBits, len(places))
		}
	}
	if list[0]&tableReadable == 0 {
		return nil
	}
	for _, place := range places {
		found[place] = Summary{Small: true, NoPaxosState: list[0]&tablePaxosKnown != 0}
	}
	for entry := range slices.Chunk(list[1:], 3) {
		s := &found[places[entry[0]>>rangeFlagBits]]
		if s.Small = entry[0]&rangeLarge == 0; s.Small {
			s.Items, s.Hash = entry[1], entry[2]
		} else {
			s.Bytes = entry[1]
		}
		s.NoPaxosState = s.NoPaxosState && entry[0]&rangePaxosState == 0
	}
	return nil
}

// survey sums up intervals, which ascend. Each page begins with an interval, and either passes its end or shows that it
// is large. Intervals that are left when the scanner's time is over stay unknown.
func (s *scanner) survey(ctx context.Context, ivs []merkle.Interval) ([]Summary, error) {
	found := make([]Summary, len(ivs))
	for first := 0; first < len(ivs) && (s.until.IsZero() || !time.Now().After(s.until)); {
		rest, at := merkle.Interval{Lower: ivs[first].Lower, Upper: ivs[len(ivs)-1].Upper}, first
		s.left = 1 // one page
		stop, err := s.scan(ctx, &rest, func(it *item) bool {
			for at < len(ivs)-1 && ivs[at].Upper.Before(it.token, it.key, it.clustering) {
				at++
			}
			if ivs[at].Lower.Before(it.token, it.key, it.clustering) {
				found[at].Items++
				found[at].Hash += it.hash
				found[at].Bytes += uint64(len(it.key) + len(it.clustering) + len(it.bytes))
			}
			return true
		})
		if err != nil {
			return nil, err
		}
		next := first
		for ; next < len(ivs) && (stop == nil || ivs[next].Upper.Compare(stop) <= 0); next++ {
			found[next].Small = true
		}
		if next < len(ivs) {
			found[next] = Summary{} // it was read in part
		}
		if next == first {
			found[first].Bytes = estimateBytes(&ivs[first], stop)
		}
		first = max(next, first+1)
	}
	return found, nil
}

// estimateBytes extrapolates from an interval's first page, which ended at stop. It means nothing for an ordered table,
// and is too low where partitions are larger than a page.
func estimateBytes(iv *merkle.Interval, stop *merkle.Bound) uint64 {
	width, read := uint64(iv.Upper.Token)-uint64(iv.Lower.Token), uint64(stop.Token)-uint64(iv.Lower.Token)
	return min(width/max(read, 1), math.MaxUint32) * uint64(pageBytes)
}

// survey answers OpSurvey.
func (s *Server) survey(ctx context.Context, r *Request, ivs []merkle.Interval) (*Reply, error) {
	if n := len(r.Record); n == 0 || n%4 != 0 || n/4 > surveyTables || len(ivs) == 0 {
		return nil, invalid(fmt.Errorf("a survey of %d ranges with %d bytes of tables", len(ivs), n))
	}
	scan := scanner{store: s.Store, now: r.Now, pace: s.paceOf(r), until: s.answerBy()}
	var lists [][]uint64
	words := 0
	for table := range slices.Chunk(r.Record, 4) {
		scan.table = row.StorageID(binary.BigEndian.Uint32(table))
		list := s.surveyTable(ctx, &scan, ivs, r.Urgent)
		lists, words = append(lists, list), words+len(list)
		if scan.read >= uint64(stepBytes) || words >= replyBytes/8 || time.Now().After(scan.until) {
			break
		}
	}
	if err := scan.awaitDurable(ctx); err != nil {
		return nil, err
	}
	if err := s.checkRing(r); err != nil { // after the reads: under a newer ring, a range may have been deleted here
		return nil, err
	}
	return &Reply{Version: messageVersion, Skip: -1, Lists: merkle.AppendLists(nil, lists)}, nil
}

// surveyTable returns the list of the scanner's table. It looks for Paxos state before it reads rows, as streaming does.
func (s *Server) surveyTable(ctx context.Context, scan *scanner, ivs []merkle.Interval, moves bool) []uint64 {
	if s.checkTable(scan.table) != nil {
		return []uint64{0}
	}
	list, flags := []uint64{tableReadable}, make([]uint64, len(ivs))
	if moves && s.HasPaxosState != nil {
		list[0] |= tablePaxosKnown
		inTable := s.mayHavePaxosState(scan.table, &ivs[0].Lower, &ivs[len(ivs)-1].Upper)
		for i := 0; inTable && i < len(ivs); i++ {
			if time.Now().After(scan.until) || s.mayHavePaxosState(scan.table, &ivs[i].Lower, &ivs[i].Upper) {
				flags[i] = rangePaxosState
			}
		}
	}
	found, err := scan.survey(ctx, ivs)
	if err != nil {
		return []uint64{0}
	}
	for i, f := range found {
		if !f.Small {
			flags[i], f.Items = flags[i]|rangeLarge, f.Bytes
		}
		if flags[i] != 0 || f.Items > 0 {
			list = append(list, uint64(i)<<rangeFlagBits|flags[i], f.Items, f.Hash)
		}
	}
	return list
}

// mayHavePaxosState looks at the whole tokens around two bounds.
func (s *Server) mayHavePaxosState(table row.StorageID, lower, upper *merkle.Bound) bool {
	span := vnodes.Range{Start: lower.Token, End: upper.Token}
	if lower.Kind != merkle.BehindToken {
		span.Start--
	}
	has, err := s.HasPaxosState(table, span)
	return has || err != nil
}
