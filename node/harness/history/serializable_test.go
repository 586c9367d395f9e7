package history

import "testing"

// script builds a history of the lists 0 and 1. Operations are numbered in the order in which they begin.
type script struct {
	listHistory
	found *anomaly
}

// finish ends an operation that read some lists.
func (s *script) finish(op int, outcome Outcome, reads map[int][]int) {
	s.end(op, outcome)
	for key, list := range reads {
		if a := s.read(op, key, list); a != nil {
			s.found = a
		}
	}
}

func (s *script) write(outcome Outcome, keys ...int) { s.finish(s.begin(keys), outcome, nil) }

func (s *script) see(first, second []int) {
	s.finish(s.begin(nil), Done, map[int][]int{0: first, 1: second})
}

func TestStrictSerializability(t *testing.T) {
	zero, one := []int{0}, []int{1}
	for _, tc := range []struct {
		name, want string
		play       func(s *script)
	}{
		{"one after the other", "", func(s *script) { s.write(Done, 0, 1); s.write(Done, 0); s.see([]int{0, 1}, zero) }},
		{"a timeout that never happens", "", func(s *script) { s.write(Unknown, 0, 1); s.see(nil, nil) }},
		{"a timeout that happens late", "", func(s *script) { s.write(Unknown, 0, 1); s.see(nil, nil); s.see(zero, zero) }},
		{"concurrent, in the order opposite to their begins", "", func(s *script) {
			a, b := s.begin(zero), s.begin(zero)
			s.finish(a, Done, map[int][]int{0: one})
			s.finish(b, Done, map[int][]int{0: nil})
			s.see([]int{1, 0}, nil)
		}},
		{"half of a timeout", "torn", func(s *script) { s.write(Unknown, 0, 1); s.see(zero, nil) }},
		{"acknowledged and missing", "lost", func(s *script) { s.write(Done, 0, 1); s.see(nil, nil) }},
		{"refused and there", "refused", func(s *script) { s.write(Refused, 0); s.see(zero, nil) }},
		{"applied twice", "twice", func(s *script) { s.write(Done, 0); s.see([]int{0, 0}, nil) }},
		{"in another list", "invented", func(s *script) { s.write(Unknown, 0); s.see(nil, zero) }},
		{"an aborted write was read", "diverged", func(s *script) {
			s.write(Unknown, 0)
			s.write(Done, 0)
			s.see(zero, nil)
			s.see(one, nil)
		}},
		{"a stale read", "cycle", func(s *script) { s.write(Done, 0); s.see(nil, nil); s.see(zero, nil) }},
		{"read skew", "cycle", func(s *script) { s.write(Unknown, 0, 1); s.see(zero, nil); s.see(zero, zero) }},
		{"writes against real time", "cycle", func(s *script) { s.write(Done, 0); s.write(Done, 0); s.see([]int{1, 0}, nil) }},
		{"writes in two orders", "cycle", func(s *script) {
			s.write(Unknown, 0, 1)
			s.write(Unknown, 0, 1)
			s.see([]int{0, 1}, []int{1, 0})
		}},
		{"write skew", "cycle", func(s *script) {
			a, b := s.begin(zero), s.begin(one)
			s.finish(a, Done, map[int][]int{1: nil})
			s.finish(b, Done, map[int][]int{0: nil})
			s.see(zero, one)
		}},
		{"a lost update", "cycle", func(s *script) {
			a, b := s.begin(zero), s.begin(zero)
			s.finish(a, Done, map[int][]int{0: nil})
			s.finish(b, Done, map[int][]int{0: nil})
			s.see([]int{0, 1}, nil)
		}},
		{"serializable, but a later write is seen without an earlier one", "cycle", func(s *script) {
			reader := s.begin(nil)
			s.write(Done, 0)
			s.write(Done, 1)
			s.finish(reader, Done, map[int][]int{0: nil, 1: {2}})
			s.see(one, []int{2})
		}},
	} {
		s := &script{listHistory: listHistory{longest: make([][]int, 2)}}
		if tc.play(s); s.found == nil {
			s.found = s.check()
		}
		if s.found == nil {
			s.found = &anomaly{}
		}
		if s.found.rule != tc.want {
			t.Errorf("%s: %q (%s), want %q", tc.name, s.found.rule, s.found.why, tc.want)
		}
	}
}

func TestBankJudge(t *testing.T) {
	read := func(row string) func(*Suite) { return func(s *Suite) { bank{s}.judge(Result{Rows: []string{row}}) } }
	judge(t, []judged{
		{"moved", read("0|200|100|100|50|150"), ""},
		{"half a transfer", read("50|100|100|100|100|100"), "total"},
		{"a debt", read("-1|201|100|100|100|100"), "overdrawn"},
		{"no account", read("null|200|100|100|100|100"), "lost"},
	})
}
