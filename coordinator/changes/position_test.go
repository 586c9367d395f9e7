package changes

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

// randomPosition draws from few values, among them the extremes, so that positions often share some fields.
func randomPosition(r *rand.Rand) Position {
	edges := []uint32{0, 1, 256, math.MaxUint32}
	id := row.ChangeID{Time: 254 + r.Int64N(4), Node: edges[r.IntN(4)], Seq: edges[r.IntN(4)]}
	return Position{id.Time + r.Int64N(2), id}
}

func TestPositionsSortLikeTheirBytesAndCursors(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		a, b := randomPosition(r), randomPosition(r)
		if got := readPosition(a.append(nil)); got != a {
			t.Fatalf("%v was read as %v", a, got)
		}
		order := a.Compare(b)
		if got := bytes.Compare(a.append(nil), b.append(nil)); got != order {
			t.Fatalf("%v and %v compare as %d, and their bytes as %d", a, b, order, got)
		}
		if got := bytes.Compare(Cursor{a, 0}.AppendText(nil, 7), Cursor{b, 0}.AppendText(nil, 7)); got != order {
			t.Fatalf("%v and %v compare as %d, and their cursors as %d", a, b, order, got)
		}
	}
}

func TestBoundsOfAPosition(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	for range 2000 {
		p, other := randomPosition(r), randomPosition(r)
		if before := p.previous(); !p.after(before) || p.after(other) && other.after(before) {
			t.Fatalf("%v is not right before %v; consider %v", before, p, other)
		}
		if time := p.Complete(); EndOf(time).after(p) || !EndOf(time+1).after(p) {
			t.Fatalf("%v is said to complete the time %d", p, time)
		}
		if covered := other.ID.Compare(p.lastID()) <= 0; covered == onTime(other.ID).after(p) {
			t.Fatalf("the last id at %v is %v, which is wrong for %v", p, p.lastID(), other.ID)
		}
	}
}

func TestCursorsAreReadBackOrRefused(t *testing.T) {
	const log = Identity(7)
	c := Cursor{Position{1001, row.ChangeID{Time: 1000, Node: 2, Seq: 3}}, WholeChange}
	text := string(c.AppendText(nil, log))
	if got, err := ParseCursor(text, log); err != nil || got != c {
		t.Fatalf("got %v, %v, want %v", got, err, c)
	}
	if _, err := ParseCursor(text, log+1); !errors.Is(err, ErrOtherLog) {
		t.Errorf("for another log: %v", err)
	}
	beforeItsID := Cursor{Position{999, c.ID}, 0}
	bad := []string{"", text[1:], strings.ToUpper(text), string(beforeItsID.AppendText(nil, log))}
	for i := range len(text) - 1 { // the last character has bits that are not used
		other := "0"
		if text[i] == '0' {
			other = "1"
		}
		bad = append(bad, text[:i]+other+text[i+1:])
	}
	for _, text := range bad {
		if _, err := ParseCursor(text, log); !errors.Is(err, ErrNoPosition) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
