package node

import (
	"log/slog"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// dataEntries returns the names of all that a node keeps in its data directory or in a tablespace.
func dataEntries() []string {
	return append(storeSiblings(), "store", "spill", "spool", "incoming", "upload", "tls", "encryption", formerFolder,
		tablespace.DamagedFolder, "tablespaces.json", "nodedb-tablespace.json", "nodedb-tablespace.lock")
}

// makeDataPrivate closes the directories of earlier releases to other users, and those that an operator has created.
func makeDataPrivate(c *config.Config, logger *slog.Logger) {
	tablespaces, _ := tablespace.Parse(c.Tablespaces) // The start reports a wrong setting.
	for _, t := range append(tablespaces, tablespace.Tablespace{Dir: c.Data}) {
		if err := disk.MakePrivate(t.Dir, dataEntries()...); err != nil {
			logger.Warn("cannot make the node's files private, so other users of this machine may read them; "+
				"give them to the node's user, or restrict a directory above them", "dir", t.Dir, "why", err)
		}
	}
}

// pagingSecrets returns the secrets that seal paging states, which all nodes have and keep. A cluster without TLS has no
// secret, and uses its random id, which only its nodes, superusers and backups know.
func pagingSecrets(passwords *auth.Checker, log *metalog.Log) func() [][]byte {
	return func() [][]byte {
		if passwords.Secrets != nil {
			if secrets := passwords.Secrets(); len(secrets) > 0 {
				return secrets
			}
		}
		return [][]byte{log.State().ClusterID[:]}
	}
}
