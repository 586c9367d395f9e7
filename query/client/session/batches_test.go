package session

import (
	"errors"
	"io"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestBatchesAccountForEveryRow(t *testing.T) {
	const good, bad, fatal = 0, 1, 2
	errBad := errors.New("refused")
	rapid.Check(t, func(t *rapid.T) {
		rows := rapid.SliceOf(rapid.SampledFrom([]int{good, good, good, good, bad, bad, fatal})).Draw(t, "rows")
		var settled []int
		rest, err := Batches[int]{
			Write: func(part []int) error {
				switch {
				case slices.Contains(part, bad):
					return errBad
				case slices.Contains(part, fatal):
					return io.EOF
				}
				settled = append(settled, part...)
				return nil
			},
			Refused: func(err error) bool { return errors.Is(err, errBad) },
			Reject:  func(int, error) { settled = append(settled, bad) },
		}.Send(rows)
		if !slices.Equal(slices.Concat(settled, rest), rows) || (err != nil) != slices.Contains(rows, fatal) {
			t.Fatalf("%v are settled, and %v are left, with the error %v", settled, rest, err)
		}
	})
}
