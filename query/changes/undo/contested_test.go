package undo

import (
	"fmt"
	"testing"
)

func TestRowsFollowThoseThatTheyWaitFor(t *testing.T) {
	for want, waits := range map[string][][]int{
		"[]":              nil,
		"[[2] [1] [0]]":   {{1}, {2}, nil},
		"[[0] [1]]":       {{0}, {0}},
		"[[1 2] [0] [3]]": {{1}, {2}, {1}, {0}},
		"[[3] [0 1 2]]":   {{1}, {2, 3}, {0}, nil},
	} {
		if got := fmt.Sprint(inOrder(waits)); got != want {
			t.Errorf("%v gives %s, want %s", waits, got, want)
		}
	}
}
