package node

import (
	"errors"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/wire"
)

// unavailableVoters turns a schema change that found no majority into Unavailable, which tells drivers that nothing
// was changed. Any other error, and a change that may still take effect, is returned as it is.
func unavailableVoters(err error) error {
	short, ok := errors.AsType[*metalog.NoQuorumError](err)
	if !ok || short.Offered {
		return err
	}
	required := short.Voters/2 + 1
	var addresses []string
	for _, missing := range short.Missing {
		address, _, _ := strings.Cut(missing, " ") // the reason follows
		addresses = append(addresses, address)
	}
	e := wire.Errorf(wire.CodeUnavailable, "Changes to the schema, roles and permissions need a majority of the metadata "+
		"voters (%d of %d), and there was no answer from %s; nothing was changed. Start the nodes that are down "+
		"(nodedb status lists them), and try again", required, short.Voters, strings.Join(addresses, ", "))
	e.Consistency, e.Required = uint16(consistency.Quorum), int32(required)
	e.Alive = int32(min(max(short.Voters-len(short.Missing), 0), required-1))
	return e
}
