package node

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// awaitGlobalIndex waits a while for the build of the global index that a decided change has created, if it has.
func (c *cluster) awaitGlobalIndex(ctx context.Context, ch *schema.Change, t *schema.Table) (warning string, err error) {
	keeper := c.transactional.Load()
	for _, x := range t.Indexes.Global() {
		if !x.Building || x.Column != ch.Index.Column {
			continue
		}
		later := fmt.Sprintf("Global index %s is being built in the background, which requires all nodes to be up and their hints "+
			"to be delivered. Until then, queries scan the table.", x.Name)
		if blocked := keeper.Blocked(t); blocked != nil {
			return later + waitsFor(blocked), nil
		}
		wait, cancel := context.WithTimeout(ctx, migrationWait)
		exists, err := keeper.AwaitGlobal(wait, t, x)
		cancel()
		if err != nil {
			warning = later
		} else if !exists {
			return "", &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf("Could not create global index %s: it was dropped while "+
				"it was being built, by a statement or because a row's primary key is too long for it", x.Name)}
		}
	}
	return warning, nil
}
