package config

// Ephemeral returns the settings of a node for tests, as variables for Load: free ports, and caches so small that many
// nodes fit on a machine.
func Ephemeral() []string {
	return []string{
		"NODEDB_NATIVE_TRANSPORT_PORT=0", "NODEDB_HTTP_PORT=0", "NODEDB_STORAGE_PORT=0", "NODEDB_GOSSIP_PORT=0",
		"NODEDB_CACHE_SIZE=16MiB", "NODEDB_ROW_CACHE_SIZE=4MiB",
	}
}
