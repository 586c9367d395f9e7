// Package spelling measures how similar two names are, for the "did you mean" hints in errors. It imports nothing of
// nodedb. Start reading at Distance.
package spelling

// maxName is the length of the longest name that is compared, in bytes.
const maxName = 256

// Distance counts the bytes to add, drop, change or swap with a neighbour to get from a to b (optimal string
// alignment). A result below limit is exact. Any other result only means that the distance is at least limit, or that
// a text is too long to be a mistyped name: the work grows with the square of the length.
func Distance(a, b string, limit int) int {
	if len(a)-len(b) >= limit || len(b)-len(a) >= limit || len(a) > maxName {
		return limit
	}
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}
