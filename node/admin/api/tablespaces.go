package api

// Tablespaces lists the tablespaces of all nodes.
type Tablespaces struct {
	Tablespaces []Tablespace `json:"tablespaces"`
	Unheard     []string     `json:"unheard" doc:"nodes that did not answer"`
}

// Tablespace is one directory of one node.
type Tablespace struct {
	Node         string   `json:"node"`
	Name         string   `json:"name" doc:"default is the data directory"`
	Directory    string   `json:"directory"`
	State        string   `json:"state" enum:"ok,moving,full,failing,missing" doc:"missing: tables name it, but the node lacks it"`
	Error        string   `json:"error,omitempty" doc:"why files cannot move to it"`
	Bytes        uint64   `json:"bytes" doc:"size of its SSTables, without snapshots"`
	WaitingBytes uint64   `json:"waiting_bytes" doc:"size of the SSTables that have yet to move to it"`
	FreeBytes    uint64   `json:"free_bytes"`
	Tables       []string `json:"tables" doc:"the tables that name it"`
}
