package limits

import "testing"

// What may be written has to get through all that is behind it.
func TestEachLimitFitsTheNext(t *testing.T) {
	for _, c := range []struct {
		what           string
		inner, outside int
	}{
		{"a partition key and a clustering key in a mutation", Key + Clustering + Overhead, Mutation},
		{"a statement's text in a mutation", Statement, Mutation},
		{"a part, with the row that fills it, in a message", Part + Part, Message},
		{"a mutation in a message", Mutation, Message},
		{"a message in a frame", Message + 5*Items + Overhead, Frame},
		{"a batch in its log entry", Batch + 5*Items + Overhead, BatchEntry},
		{"a batch's log entry in a frame", BatchEntry + Overhead, Frame},
		{"a message in what storage writes as one", Message + Overhead, Apply},
		{"a row that grew by one more mutation in a result", Row + Mutation, Result},
		{"a result in a client's frame", Result + Overhead, ClientFrame},
		{"the rows that replicas of a full row may hold between them, in an answer", 3 * (Row + Mutation), Answer},
		{"an entry of the metadata in a frame", Entry + Overhead, Frame},
		{"the schema, with an entry from each of seven voters, in an answer", Schema + 7*Entry + Overhead, Answer},
		{"the schema, with an entry from each of seven voters, in a write of the system's", Schema + 7*Entry + Overhead, System},
	} {
		if c.inner > c.outside {
			t.Errorf("%s: %d bytes don't fit in %d", c.what, c.inner, c.outside)
		}
	}
}
