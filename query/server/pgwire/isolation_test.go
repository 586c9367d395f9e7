package pgwire_test

import "testing"

func TestLocksAndDeletedRanges(t *testing.T) { replay(t, "testdata/locks.txt", openSchema(t)) }
