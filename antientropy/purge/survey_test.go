package purge

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// threeMembers returns a log with one table, of which member i has the only replica of token 10 × i.
func threeMembers(t *testing.T) *cluster {
	c, found := &cluster{}, &metalog.Founding{}
	for i := range byte(3) {
		found.Nodes = append(found.Nodes, vnodes.Node{ID: vnodes.HostID{i + 1}, Address: fmt.Sprint("node", i),
			DC: "d", Rack: "r", Weight: 1, Tokens: []vnodes.Token{10 * vnodes.Token(i)}})
	}
	c.mustPropose(t, metalog.Entry{Kind: metalog.EntryFound, Found: found, Upgrade: metalog.EntryVersion})
	for _, change := range []schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: schema.CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Columns: []schema.ColumnDef{{Name: "k", Type: "int"}}},
	} {
		c.mustPropose(t, metalog.Entry{Kind: metalog.EntrySchema, Change: change.Append(nil)})
	}
	return c
}

func (c *cluster) mustPropose(t *testing.T, e metalog.Entry) {
	t.Helper()
	if _, _, err := c.Propose(t.Context(), &e); err != nil {
		t.Fatal(err)
	}
}

// lastIsDown returns reports with a tombstone at 500 and a limit of 1000.
func lastIsDown() []report {
	census := storeapi.Census{Due: 500, Newest: 500, NewestDue: 500}
	up := report{More: moreReport{HintWindow: 1}}
	up.byTable = map[row.StorageID]tableReport{1: {Census: census, Limit: 1000, Watched: true}}
	return []report{up, up, {err: errors.New("down")}}
}

// clear gives all members their clearances.
func (c *cluster) clear(t *testing.T) *cluster {
	e := metalog.Entry{Kind: metalog.EntryConfirm, Ring: c.state.RingEpoch}
	for _, m := range c.state.Members {
		e.Confirmations = append(e.Confirmations,
			metalog.Confirmation{Member: m.ID, HintWindow: 1, Drained: c.state.Epoch, CleanedUp: true})
	}
	c.mustPropose(t, e)
	return c
}

func TestWhatAnAbsentMemberHolds(t *testing.T) {
	type state = metalog.State
	last := vnodes.HostID{3}
	for name, x := range map[string]struct {
		change func(*state, *report)
		want   string // what the seal of the first member's range waits for
	}{
		"only its ranges": {func(*state, *report) {}, ""},
		"no clearance":    {func(st *state, _ *report) { delete(st.Clearances, last) }, "cleanup"},
		"deferred writes": {func(_ *state, r *report) { r.More.Deferred = []row.StorageID{1} }, "logged batches"},
		"a series table":  {func(st *state, _ *report) { tablesOf(st)[0].Series = &schema.Series{} }, "logged batches"},
		"no majority":     {func(_ *state, r *report) { r.err = errors.New("down") }, "node2"},
		"a new majority":  {func(st *state, _ *report) { delete(st.Clearances, vnodes.HostID{2}) }, "node2"},
		"hints that remain": {func(st *state, _ *report) {
			st.Clearances[last] = metalog.Clearance{HintWindow: 501_000}
		}, "max_hint_window"},
		"a former range": {func(st *state, _ *report) {
			st.Clearances[last].Moved[0] = row.TokensOf(row.OnlyToken(0))
		}, "cleanup"},
	} {
		c, reports := threeMembers(t).clear(t), lastIsDown()
		closing := metalog.Raise{Table: 1, From: row.NoHorizon, To: 500, Tokens: row.OneSpan(true)}
		c.mustPropose(t, metalog.Entry{Kind: metalog.EntryRaiseSpans, Ring: 1, Raises: []metalog.Raise{closing}})
		x.change(c.state, &reports[1])
		steps := newSurvey(c.state, reports).plan(tablesOf(c.state)[0], 8, row.Never)
		got, own := row.ValueAt(steps, 0).waitsFor, row.ValueAt(steps, 20).waitsFor
		if !strings.Contains(got, x.want) || x.want == "" && got != "" || !strings.HasPrefix(own, "node2") {
			t.Errorf("%s: %+v", name, steps)
		}
	}
}

func TestPurgeOffOutlastsItsNode(t *testing.T) {
	c, reports := threeMembers(t).clear(t), lastIsDown()
	reports[2].Off = true
	c.mustPropose(t, *newSurvey(c.state, reports).confirmations())
	if newSurvey(c.state, lastIsDown()).heldAll == "" {
		t.Error("the clearance is not withdrawn")
	}
}

func TestAbsenceExcusesOnlyTheMissedAgreement(t *testing.T) {
	c, absent := threeMembers(t), vnodes.HostID{3}
	round := func(to int64, tokens vnodes.Range, absent ...vnodes.HostID) *member {
		for range 3 {
			raise := metalog.Raise{Table: 1, From: c.state.Horizons.At(1, 0), To: to, Tokens: row.TokensOf(tokens)}
			c.mustPropose(t, metalog.Entry{Kind: metalog.EntryRaiseSpans, Ring: 1, Raises: []metalog.Raise{raise},
				Witnessed: c.state.Epoch, Absent: absent})
		}
		return &member{ledger: map[string][]byte{
			ledgerKey: encode(ledgerVersion, []account{{Table: 1, Witnessed: to}}),
			roundsKey: encode(ledgerVersion, rounds{Witnessed: []witnessedRound{{1, c.state.Epoch - 1}}}),
		}}
	}
	first, second := round(1, row.AllTokens), round(2, row.AllTokens)
	round(3, row.OnlyToken(0), absent)
	round(4, row.OnlyToken(0), absent)
	if err := Outdated(second, absent, c.state); err != nil {
		t.Error(err)
	}
	if Outdated(first, absent, c.state) == nil || Outdated(second, vnodes.HostID{1}, c.state) == nil {
		t.Error("an old copy is accepted")
	}
}

func TestWidestStepsGetTheSpareSpans(t *testing.T) {
	rises, waits := step{to: 1}, step{waitsFor: "a node"}
	tokens := row.TokensOf(vnodes.Range{Start: 0, End: 1}, vnodes.Range{Start: 5, End: 9})
	steps, added := widest(row.MapSpans(tokens, func(in bool) step { return map[bool]step{true: rises, false: waits}[in] }), 3)
	if added != 2 || row.ValueAt(steps, 1) == rises || row.ValueAt(steps, 9) != rises {
		t.Errorf("%d more spans for %+v", added, steps)
	}
}

func TestAQuestionHasTheTokensOfEachRaise(t *testing.T) {
	q := question{Epoch: 3, Raises: []metalog.Raise{{Table: 1, To: 5, Tokens: row.TokensOf(row.OnlyToken(7))}}}
	var back question
	if err := back.decode(q.encode()); err != nil || !reflect.DeepEqual(back.Raises, q.Raises) {
		t.Errorf("%+v, %v; want %+v", back, err, q)
	}
	if err := new(question).decode(encode(messageVersion, &q)); err == nil {
		t.Error("a raise without tokens is accepted")
	}
}

func TestWhichHintsAStageAwaits(t *testing.T) {
	m := &member{cluster: threeMembers(t).clear(t), undelivered: errors.New("hints")}
	p, st := &Purger{Options: Options{Self: vnodes.HostID{1}, Node: m}}, m.State()
	awaits := func(member byte, absent ...vnodes.HostID) bool {
		return p.hintTargets(st, tablesOf(st)[0], row.TokensOf(row.OnlyToken(0)), absent)(vnodes.HostID{member})
	}
	if !awaits(3) || awaits(3, vnodes.HostID{3}) {
		t.Error("a hint for a former replica must count exactly while that replica is present")
	}
	if m.undelivered = nil; !awaits(1) || awaits(3) {
		t.Error("without hints of earlier rings, exactly the hints for the replica must count")
	}
}

func TestDeliveryFollowsDrainsBatchesAndHints(t *testing.T) {
	m, pending := &member{cluster: threeMembers(t)}, errors.New("pending")
	p := &Purger{Options: Options{Self: vnodes.HostID{1}, Node: m}}
	want := func(epoch uint64, when string) {
		if got := p.delivered(m.state, []row.StorageID{1}); got != epoch {
			t.Errorf("%s: epoch %d is delivered, want %d", when, got, epoch)
		}
	}
	want(0, "before the others have drained")
	m.clear(t)
	m.unreplayed = pending
	want(0, "with a batch")
	m.unreplayed, m.undelivered = nil, pending
	want(0, "with its hints")
	m.undelivered = nil
	want(m.state.Epoch-1, "in the end")
}

func TestWhichComparisonsAreRepeated(t *testing.T) {
	first, sealed := &goal{ring: 1}, row.OneSpan(row.Horizon{Closed: 5, Sealed: 5})
	turn, _ := metalog.Turns{}.After([]vnodes.HostID{{3}}, true)
	lives := []uint64{1, 2}
	for name, x := range map[string]struct {
		later  comparison
		serves bool
	}{
		"a move elsewhere":   {comparison{&goal{ring: 2}, sealed, lives, false}, true},
		"a restart":          {comparison{first, sealed, []uint64{1, 3}, false}, false},
		"the next round":     {comparison{first, row.OneSpan(row.Horizon{Closed: 6, Sealed: 6}), lives, false}, false},
		"the same turn":      {comparison{first, sealed, lives, true}, true},
		"the following turn": {comparison{&goal{ring: 1, turns: row.OneSpan(turn)}, sealed, lives, true}, false},
	} {
		if (comparison{first, sealed, lives, x.later.partial}).serves(x.later, row.OnlyToken(0)) != x.serves {
			t.Errorf("%s: want serves = %t", name, x.serves)
		}
	}
}
