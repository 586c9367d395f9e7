package dberr

import (
	"errors"
	"fmt"
	"testing"
)

type embedding struct{ Detail }

func (*embedding) Error() string { return "refused" }

func TestDetailIsFoundThroughWrappers(t *testing.T) {
	own, plain := &embedding{}, errors.New("refused")
	if err := With(NullValue, own); err != error(own) {
		t.Errorf("an error that embeds a Detail became a %T", err)
	}
	for _, cause := range []error{own, plain} {
		err := fmt.Errorf("row 1: %w", With(NullValue, cause))
		if Of(err).Reason != NullValue || !errors.Is(err, cause) || err.Error() != "row 1: refused" {
			t.Errorf("%T: got %q with %+v", cause, err, Of(err))
		}
	}
	if Of(nil) != (Detail{}) || Of(plain) != (Detail{}) {
		t.Error("an error without a detail has one")
	}
}

func TestCutPosition(t *testing.T) {
	if p, rest, found := CutPosition("line 12:0 no: such thing"); !found || p != (Position{12, 0}) || rest != "no: such thing" {
		t.Errorf("got %v, %q, %v", p, rest, found)
	}
	for _, message := range []string{"", "line 3: bad", "line 1:7", "1:7 bad", "line a:b bad", "in line 1:7 bad"} {
		if _, rest, found := CutPosition(message); found || rest != message {
			t.Errorf("%q: got %q, %v", message, rest, found)
		}
	}
}
