package purge

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// threeMembers returns a log with one table, of which member i has the only replica of token 10 × i.
func threeMembers(t *testing.T, version byte) *cluster {
	c, found := &cluster{}, &metalog.Founding{}
	for i := range byte(3) {
		found.Nodes = append(found.Nodes, vnodes.Node{ID: vnodes.HostID{i + 1}, Address: fmt.Sprint("node", i),
			DC: "d", Rack: "r", Weight: 1, Tokens: []vnodes.Token{10 * vnodes.Token(i)}})
	}
	c.mustPropose(t, metalog.Entry{Kind: metalog.EntryFound, Found: found, Upgrade: version})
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
	census := storage.Census{Due: 500, Newest: 500, NewestDue: 500}
	up := report{More: moreReport{Clearance: clearance{Ring: 1}}}
	up.byTable = map[row.StorageID]tableReport{1: {Census: census, Limit: 1000, Watched: true}}
	return []report{up, up, {err: errors.New("down")}}
}

func TestWhatAnAbsentMemberHolds(t *testing.T) {
	for name, x := range map[string]struct {
		version byte
		change  func(*report)
		want    string // what the first member's range waits for
	}{
		"only its ranges":   {17, func(*report) {}, ""},
		"an upgrade":        {16, func(*report) {}, "node2"},
		"no clearance":      {17, func(r *report) { r.More.Clearance.Ring = 0 }, "cleanup"},
		"deferred writes":   {17, func(r *report) { r.More.Deferred = []row.StorageID{1} }, "logged batches"},
		"hints that remain": {17, func(r *report) { r.More.Clearance.HintWindow = 501_000 }, "max_hint_window"},
		"no majority":       {17, func(r *report) { r.err = errors.New("down") }, "node2"},
	} {
		st, reports := threeMembers(t, x.version).State(), lastIsDown()
		x.change(&reports[1])
		steps := newSurvey(st, reports).plan(tablesOf(st)[0], 8, row.Never)
		if got := steps.At(0).waitsFor; !strings.Contains(got, x.want) || x.want == "" && got != "" || steps.At(20).waitsFor != "node2" {
			t.Errorf("%s: %+v", name, steps)
		}
	}
}

func TestPurgeOffOutlastsItsNode(t *testing.T) {
	reports := lastIsDown()
	reports[2].Off = true
	if n := newSurvey(threeMembers(t, 17).State(), reports).news(); n == nil || *n.Clearance != (clearance{}) {
		t.Errorf("the clearance is not withdrawn: %+v", n)
	}
}

func TestAbsenceExcusesOnlyTheMissedAgreement(t *testing.T) {
	c, absent := threeMembers(t, 17), vnodes.HostID{3}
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
	if added != 2 || steps.At(1) == rises || steps.At(9) != rises {
		t.Errorf("%d more spans for %+v", added, steps)
	}
}

func TestQuestionsOfAndForOlderReleases(t *testing.T) {
	q := question{Epoch: 3, Raises: []metalog.Raise{{Table: 1, To: 5, Tokens: row.OneSpan(true)}}}
	var older struct {
		Epoch, Ring uint64
		Lives       []uint64
		Raises      []struct {
			Table row.StorageID
			From  row.Horizon
			To    int64
		}
		Witness, Sizes bool
	}
	var back question
	err := errors.Join(msgpack.Unmarshal(q.encode()[1:], &older), back.decode(encode(messageVersion, &older)))
	if err != nil || !reflect.DeepEqual(back, q) {
		t.Errorf("%+v, %v; want %+v", back, err, q)
	}
}

func TestHintsOfEarlierRingsDelayTheClearance(t *testing.T) {
	m := &member{cluster: threeMembers(t, 17), undelivered: errors.New("hints")}
	p, st := &Purger{Options: Options{Node: m}}, m.State()
	awaits := func(member byte) bool {
		return p.hintTargets(st, tablesOf(st)[0], row.TokensOf(row.OnlyToken(0)))(vnodes.HostID{member})
	}
	if p.cleanedUp(1) || !awaits(3) {
		t.Error("a hint for a former replica is ignored")
	}
	m.undelivered, p.mu.clearance.Ring = nil, 1
	if !p.cleanedUp(1) || !awaits(1) || awaits(3) {
		t.Error("with a clearance, exactly the hints for the replica must count")
	}
}

func TestSeriesTableAwaitsAMemberWithoutAReplica(t *testing.T) {
	st := threeMembers(t, 17).State()
	table, s := tablesOf(st)[0], newSurvey(st, lastIsDown())
	s.absent = nil // no range is held
	if why := s.holds(table).At(0); why != "" {
		t.Fatalf("an ordinary table waits for %s", why)
	}
	table.Series = &schema.Series{}
	if why := s.holds(table).At(0); !strings.Contains(why, "node2") {
		t.Errorf("a series table waits for %q", why)
	}
}
