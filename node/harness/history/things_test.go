package history

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

// What was told of a thing has an order, or none.
func TestWhatCanBeToldOfAThing(t *testing.T) {
	insert, look := number{kind: 'i', n: 7}, number{kind: 'r'}
	done := func(call, end int64, c number, thing any) porcupine.Operation {
		return porcupine.Operation{Input: c, Output: told{applied: true, thing: thing}, Call: call, Return: end}
	}
	unknown := func(call, ended int64) porcupine.Operation {
		return porcupine.Operation{Input: insert, Output: told{unknown: true, ended: ended}, Call: call, Return: math.MaxInt64}
	}
	vain := porcupine.Operation{Input: number{kind: 'u', n: 9, was: 3}, Output: told{thing: 0}, Call: 21, Return: 22}
	for _, tc := range []struct {
		name    string
		history []porcupine.Operation
		want    porcupine.CheckResult
	}{
		{"a read sees what was written before it", []porcupine.Operation{done(1, 2, insert, nil), done(3, 4, look, 7)}, porcupine.Ok},
		{"a read misses it", []porcupine.Operation{done(1, 2, insert, nil), done(3, 4, look, 0)}, porcupine.Illegal},
		{"two inserts", []porcupine.Operation{done(1, 2, insert, nil), done(3, 4, insert, nil)}, porcupine.Illegal},
		{"done after a timeout", []porcupine.Operation{unknown(1, 10), done(20, 30, look, 7)}, porcupine.Ok},
		{"never done", []porcupine.Operation{unknown(1, 10), done(20, 30, look, 0), done(40, 50, look, 0)}, porcupine.Ok},
		{"a timeout whose outcome flips", []porcupine.Operation{unknown(1, 10), done(20, 30, look, 0), done(40, 50, look, 7)}, porcupine.Illegal},
		{"a timeout whose outcome flips after a failed condition", []porcupine.Operation{unknown(1, 10), vain, done(40, 50, look, 7)}, porcupine.Illegal},
		{"reads while it still went on", []porcupine.Operation{unknown(1, 25), done(20, 30, look, 0), done(40, 50, look, 7)}, porcupine.Ok},
		{"no answer at all: it may come later", []porcupine.Operation{unknown(1, 0), done(20, 30, look, 0), done(40, 50, look, 7)}, porcupine.Ok},
	} {
		if got := porcupine.CheckOperationsTimeout(newConditions(New(Options{})).oneAtATime(), settle(tc.history), judgement); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}
