package api

import (
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Snapshot describes a local snapshot of a node.
type Snapshot struct {
	Version   int        `json:"version"`
	Name      string     `json:"name"`
	HostID    string     `json:"host_id"`
	Address   string     `json:"address"`
	Taken     time.Time  `json:"taken"`
	Expires   time.Time  `json:"expires,omitzero" required:"false"`
	Lease     int        `json:"lease_seconds,omitempty" doc:"the snapshot expires early unless it is renewed this often"`
	Tables    []string   `json:"tables" doc:"KEYSPACE.TABLE"`
	Encrypted bool       `json:"encrypted" doc:"the snapshot is encrypted on the node's disk; its files are served decrypted"`
	Moved     bool       `json:"moved,omitempty" doc:"the snapshot keeps ranges that moved to other nodes; a backup of it has only those"`
	Automatic bool       `json:"automatic,omitempty" doc:"the node took the snapshot by itself, and deletes it early if the disk runs short"`
	Young     bool       `json:"young,omitempty" doc:"its tables were small and only minutes old; a node keeps the newest 1,000 of these"`
	Logs      []uint32   `json:"logs,omitempty" doc:"the deleted change logs that the snapshot keeps for the next archive run"`
	Lost      []LostSpan `json:"lost,omitempty" doc:"the tokens whose rows are incomplete, because the node was healing damage"`
	Files     []File     `json:"files"`
	State     []byte     `json:"state,omitempty" doc:"ring and schema, as the metadata log stores them"`
}

// Bytes is what the files take; those that the store still has take it only once.
func (s *Snapshot) Bytes() (sum int64) {
	for _, f := range s.Files {
		sum += f.Bytes
	}
	return sum
}

// File is a file of a snapshot. Equal Files of one node have the same content.
type File struct {
	Name    string `json:"name"`
	Bytes   int64  `json:"bytes"`
	Written int64  `json:"written" doc:"ns since 1970"`
	CRC32   uint32 `json:"crc32,omitempty" doc:"the checksum of a file whose format has none"`
}

// LostSpan is a storage.Span in JSON.
type LostSpan struct {
	Storage row.StorageID `json:"storage"`
	First   vnodes.Token  `json:"first"`
	Last    vnodes.Token  `json:"last"`
}
