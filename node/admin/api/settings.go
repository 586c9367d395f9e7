package api

// Settings are the settings of one node.
type Settings struct {
	Settings []Setting `json:"settings"`
	Data     string    `json:"data" doc:"the absolute path of the data directory"`
	Unheard  []string  `json:"unheard,omitempty" doc:"the nodes whose settings are unknown, each with the reason"`
}

// Setting is one setting. Its values are in the syntax of the configuration file.
type Setting struct {
	Name    string        `json:"name"`
	Value   string        `json:"value"`
	Source  string        `json:"source" doc:"where the value comes from: default, file, variable, flag, cluster or node"`
	Cluster *string       `json:"cluster,omitempty" doc:"the cluster's value, if it has one"`
	Unused  string        `json:"unused,omitempty" doc:"why this node does not use the cluster's value"`
	AtStart string        `json:"at_start" doc:"the value that the default, the file, a variable or a flag gives"`
	Live    bool          `json:"live" doc:"the setting can be changed without a restart"`
	Help    string        `json:"help"`
	Differ  []NodeSetting `json:"differ,omitempty" doc:"the nodes that don't use the cluster's value, or without one, this node's"`
}

// NodeSetting is a setting as one node has it.
type NodeSetting struct {
	Address string `json:"address"`
	Value   string `json:"value"`
	Source  string `json:"source"`
	Unused  string `json:"unused,omitempty" doc:"why the node does not use the cluster's value"`
}

// ChangedSetting is a setting after a change for the cluster.
type ChangedSetting struct {
	Setting Setting  `json:"setting"`
	Unheard []string `json:"unheard,omitempty" doc:"the nodes that have not confirmed the change; they get it when they are back"`
}
