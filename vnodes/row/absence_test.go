package row

import (
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestJoinedDebtsMeetWhatTheirPartsMeet(t *testing.T) {
	type point struct {
		kind  DebtKind
		table StorageID
		token vnodes.Token
	}
	const tokens = 8
	random := rand.New(rand.NewPCG(1, 2))
	pick := func() (DebtKind, StorageID, vnodes.Range) {
		r := vnodes.Range{Start: vnodes.Token(random.IntN(tokens)), End: vnodes.Token(random.IntN(tokens))}
		return DebtKind(random.IntN(2)), StorageID(random.IntN(3)), r
	}
	for range 500 {
		a, model := &Absence{}, map[point]bool{}
		for range 20 {
			kind, table, r := pick()
			want, wraps := false, r.Start >= r.End
			for token := range vnodes.Token(tokens) {
				if at := (point{kind, table, token}); r.Contains(token) {
					want, model[at] = want || model[at], model[at] || !wraps
				}
			}
			if a.Meets(kind, table, r) != want {
				t.Fatalf("%+v meets %v of kind %d in table %d: %t", a.Debts, r, kind, table, !want)
			}
			if !wraps {
				a.Debts = AddDebt(a.Debts, Debt{kind, []StorageID{table}, []vnodes.Range{r}})
			}
		}
	}
}
