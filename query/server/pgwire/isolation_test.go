package pgwire_test

import "testing"

func TestLocksAndDeletedRanges(t *testing.T) { replay(t, "testdata/locks.txt", openSchema(t)) }

func TestWritesByKey(t *testing.T) { replay(t, "testdata/by_key.txt", schemaToCompare(t)) }
