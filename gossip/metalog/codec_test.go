package metalog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var rewriteGolden = flag.Bool("rewrite", false, "write testdata/metalog anew; look at the difference")

// samples are entries of every kind, and the other stored formats.
func samples() map[string][]byte {
	node := vnodes.Node{ID: host(1), Address: "10.0.0.1", DC: "dc1", Rack: "r1", Weight: 2, State: vnodes.StateNormal, Tokens: []vnodes.Token{-5, 7}}
	change := schema.Change{Op: schema.CreateKeyspace, Keyspace: "nyc", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "3"}}
	index := schema.Change{Op: schema.CreateIndex, Keyspace: "nyc", Name: "flights", Index: schema.IndexDef{Column: "origin", Using: "sai"}}
	replicated := schema.Change{Op: schema.AlterKeyspace, Keyspace: "nyc", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "2"}}
	entries := map[string]*Entry{
		"found":         {Kind: EntryFound, ID: proposalID(1), Found: &Founding{ClusterID: [16]byte{9}, Name: "Test Cluster", Nodes: []vnodes.Node{node}}},
		"add-member":    {Kind: EntryAddMember, ID: proposalID(2), Node: vnodes.Node{ID: host(2), Address: "10.0.0.2", DC: "dc1", Rack: "r2", Weight: 256, State: vnodes.StateWaiting}},
		"set-state":     {Kind: EntrySetState, ID: proposalID(3), Node: vnodes.Node{ID: host(2), State: vnodes.StateJoining, Tokens: []vnodes.Token{vnodes.MaxToken}}, From: vnodes.StateWaiting},
		"set-normal":    {Kind: EntrySetState, ID: proposalID(9), Node: vnodes.Node{ID: host(2), State: vnodes.StateNormal}, From: vnodes.StateJoining},
		"remove-member": {Kind: EntryRemoveMember, ID: proposalID(4), Host: host(2)},
		"voter":         {Kind: EntryVoters, ID: proposalID(5), Host: host(3)},
		"voter-drop":    {Kind: EntryVoters, ID: proposalID(6), Host: host(3), Drop: true},
		"schema":        {Kind: EntrySchema, ID: proposalID(7), Change: change.Append(nil)},
		"schema-index":  {Kind: EntrySchema, ID: proposalID(10), Change: index.Append(nil)},
		"add-replacing": {Kind: EntryAddMember, ID: proposalID(11), Host: host(1), Node: vnodes.Node{ID: host(4), Address: "10.0.0.1", DC: "dc1", Rack: "r1", Weight: 2, State: vnodes.StateWaiting}},
		"move": {Kind: EntryMove, ID: proposalID(12), Steps: []Step{{Host: host(1), From: vnodes.StateNormal, To: vnodes.StateRemoving},
			{Host: host(4), From: vnodes.StateWaiting, To: vnodes.StateJoining, Tokens: []vnodes.Token{-5, 7}}}, Change: replicated.Append(nil)},
		"move-placed": {Kind: EntryMove, ID: proposalID(15), Steps: []Step{{Host: host(2), From: vnodes.StateNormal, To: vnodes.StateLeaving},
			{Host: host(3), From: vnodes.StateNormal, To: vnodes.StateNormal, Place: &vnodes.Place{Rack: "r2", Weight: 3, Tokens: []vnodes.Token{-9, 1, 5}}}}},
		"settle":  {Kind: EntrySettle, ID: proposalID(13), Ring: 300},
		"address": {Kind: EntryAddress, ID: proposalID(8), Host: host(1), Node: vnodes.Node{Address: "10.0.0.9"}},
	}
	all := map[string][]byte{}
	for name, e := range entries {
		all["entry-"+name] = e.Append(nil)
	}
	vote := &founderVote{set: []string{"10.0.0.1:7000", "10.0.0.2:7000"}}
	vote.acceptor.Prepare(paxos.Ballot{Time: 5, Node: host(1)})
	all["founding-vote"] = vote.append(nil)
	st, _, _ := Apply(nil, entries["found"])
	for _, name := range []string{"add-member", "schema", "remove-member"} {
		st, _, _ = Apply(st, entries[name])
	}
	all["snapshot"] = st.Append(nil)
	table := schema.Change{Op: schema.CreateTable, Keyspace: "nyc", Name: "t", ID: [16]byte{3}, Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}}
	st = founded(panics{}, 3)
	for _, e := range []*Entry{entries["schema"], {Kind: EntrySchema, ID: proposalID(14), Change: table.Append(nil)}, entries["add-replacing"], entries["move"]} {
		var err error
		if st, _, err = Apply(st, e); err != nil {
			panic(err)
		}
	}
	all["snapshot-moving"] = st.Append(nil)
	if st, _, _ = Apply(st, entries["move-placed"]); !st.Moving() {
		panic("not placed")
	}
	all["snapshot-placed"] = st.Append(nil)
	for stage := range 3 {
		raise := Raise{Table: 1, From: st.Horizons.At(1, 5), To: 77, Tokens: row.TokensOf(vnodes.Range{Start: -5, End: 7})}
		e := &Entry{Kind: EntryRaiseSpans, ID: [16]byte{99, byte(stage)}, Ring: st.RingEpoch, Raises: []Raise{raise},
			Witnessed: st.Epoch, Absent: []vnodes.HostID{host(1)}}
		st, _, _ = Apply(st, e)
		all["entry-raise-spans"] = e.Append(nil)
	}
	reopening := &Entry{Kind: EntryReopenToken, ID: proposalID(16), Table: 1, Token: -2}
	if st, _, _ = Apply(st, reopening); len(st.Horizons.Spans(1)) != 5 {
		panic("not split")
	}
	all["entry-reopen-token"], all["snapshot-spans"] = reopening.Append(nil), st.Append(nil)
	addClearanceSamples(all, st)
	addAbsenceSamples(all, st)
	addSecretSamples(all, st)
	addSettingSamples(all, st)
	return all
}

func addClearanceSamples(all map[string][]byte, st *State) {
	apply := func(e *Entry) []byte {
		e.ID, e.Ring, e.Witnessed = [16]byte{98, byte(st.Epoch)}, st.RingEpoch, st.Epoch
		var err error
		if st, _, err = Apply(st, e); err != nil {
			panic(err)
		}
		return e.Append(nil)
	}
	e := &Entry{Kind: EntryConfirm, Deferred: []row.StorageID{1}}
	for _, m := range st.Members {
		e.Confirmations = append(e.Confirmations, Confirmation{m.ID, time.Hour, 5, 4, true})
	}
	all["entry-confirm"] = apply(e)
	apply(&Entry{Kind: EntrySettle})
	for _, kind := range []EntryKind{EntryRaiseSpans, EntryTurn} {
		raise := Raise{Table: 1, From: st.Horizons.At(1, 5), To: 88, Tokens: row.TokensOf(row.OnlyToken(5))}
		all["entry-turn"] = apply(&Entry{Kind: kind, Raises: []Raise{raise}, Absent: []vnodes.HostID{host(1)}})
	}
	all["snapshot-clearances"] = st.Append(nil)
}

type panics struct{}

func (panics) Fatal(what ...any) { panic(fmt.Sprint(what...)) }

// testdata/metalog holds the bytes of version 1 of everything stored.
func TestGoldenBytes(t *testing.T) {
	all := samples()
	const path = "../../testdata/metalog/golden.txt"
	if *rewriteGolden {
		var text strings.Builder
		for _, name := range slices.Sorted(maps.Keys(all)) {
			fmt.Fprintf(&text, "%s: %x\n", name, all[name])
		}
		if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for line := range strings.Lines(string(golden)) {
		name, digits, _ := strings.Cut(strings.TrimSpace(line), ": ")
		raw, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatal(err)
		}
		seen++
		if !bytes.Equal(all[name], raw) {
			t.Errorf("%s: wrote %x, want %x", name, all[name], raw)
		}
		if back, err := reread(name, raw); err != nil || !bytes.Equal(back, raw) {
			t.Errorf("%s: reads back as %x, %v", name, back, err)
		}
	}
	if seen != len(all) {
		t.Errorf("%d of %d formats in %s", seen, len(all), path)
	}
}

// reread decodes a stored format and writes it again.
func reread(name string, raw []byte) ([]byte, error) {
	switch {
	case strings.HasPrefix(name, "snapshot"):
		s, err := DecodeState(raw)
		if err != nil {
			return nil, err
		}
		return s.Append(nil), nil
	case name == "founding-vote":
		v, err := decodeFounderVote(raw)
		if err != nil {
			return nil, err
		}
		return v.append(nil), nil
	}
	e, err := DecodeEntry(raw)
	if err != nil {
		return nil, err
	}
	return e.Append(nil), nil
}

// Cut short or with a byte too many, nothing reads; a newer version or kind is told apart from corruption.
func TestDecodersRefuse(t *testing.T) {
	for name, raw := range samples() {
		for n := range raw {
			if _, err := reread(name, raw[:n]); !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnknown) {
				t.Errorf("%s cut at %d: %v", name, n, err)
			}
		}
		if _, err := reread(name, append(slices.Clone(raw), 0)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s and a byte: %v", name, err)
		}
		newer := slices.Clone(raw)
		newer[0] = max(EntryVersion, stateVersion) + 1
		if _, err := reread(name, newer); !errors.Is(err, ErrUnknown) {
			t.Errorf("%s of the next version: %v", name, err)
		}
	}
	kind := (&Entry{Kind: EntryKind(len(kindNames))}).Append(nil)
	if _, err := DecodeEntry(kind); !errors.Is(err, ErrUnknown) {
		t.Errorf("a new kind: %v", err)
	}
}

func FuzzStoredFormats(f *testing.F) {
	for name, raw := range samples() {
		f.Add(name, raw)
	}
	f.Fuzz(func(t *testing.T, name string, raw []byte) {
		back, err := reread(name, raw)
		if err == nil && !bytes.Equal(back, raw) {
			t.Fatalf("%s: %x reads, and is written as %x", name, raw, back)
		}
	})
}

// Messages come from the network: whatever they are, reading them is an error at worst.
func FuzzMessages(f *testing.F) {
	seed := func(ms ...any) {
		for _, m := range ms {
			f.Add(encode(m))
		}
	}
	b := ballot{5, host(1)}
	seed(&hello{Host: host(1), Set: []string{"a:1"}}, &ask{1, 2, b, []byte("v"), &intent{Survivors: []vnodes.HostID{host(1)}}}, &vote{OK: true, Accepted: &accept{b, []byte("v")}, Known: &page{First: 1, Entries: [][]byte{{1}}}},
		&pull{From: 3, Whole: true}, &learn{Generation: 1, Epoch: 2, Entry: []byte("e")}, &verdict{1, "no"}, &foundAsk{1, []string{"a:1"}, b, nil}, &foundVote{NotForMe: true})
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, m := range []any{&hello{}, &ask{}, &vote{}, &page{}, &pull{}, &learn{}, &verdict{}, &foundAsk{}, &foundVote{}} {
			if err := decode(raw, m); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
		}
	})
}
