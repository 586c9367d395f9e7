package config

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Source says where a node has a setting's value from.
type Source string

// The sources, in their order of precedence: each overrides those above it.
const (
	FromDefault  Source = "default"
	FromFile     Source = "file"
	FromVariable Source = "variable"
	FromFlag     Source = "flag"
	FromCluster  Source = "cluster"
	FromNode     Source = "node" // a command has changed it on this node, until the node restarts
)

// Value is a setting as one node has it. Its fields travel between nodes by their names.
type Value struct {
	Text   string
	Source Source
	// Unused says why the node does not use the cluster's value. It is "" if it does, or if the cluster has none.
	Unused string
}

// Current has the settings in force on a running node: those that it was started with, overridden by the cluster's, and
// then by the changes on this node. A value of the cluster that the node cannot use is left out, and never stops it.
// Current is safe for concurrent use.
type Current struct {
	start *Config
	fixed map[string]string // live settings that this node cannot change, each with the reason

	mu       sync.Mutex
	epoch    uint64 // of cluster
	cluster  map[string]string
	node     map[string]string
	config   *Config
	unused   map[string]string // see Value.Unused
	watchers []func(*Config)
}

// NewCurrent begins with the settings of the start. fixed has the live settings that this node cannot change, each with
// the reason.
func NewCurrent(start *Config, fixed map[string]string) *Current {
	return &Current{start: start, fixed: fixed, config: start, node: map[string]string{}}
}

// Watch calls apply now, and after each change. The calls don't overlap. apply must not change its argument, nor call
// a method of c.
func (c *Current) Watch(apply func(*Config)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watchers = append(c.watchers, apply)
	apply(c.config)
}

// Follow takes the cluster's values as of an epoch, unless it has later ones. It returns the settings whose values in
// the cluster are new, as this node then has them. Nobody may change values afterwards.
func (c *Current) Follow(epoch uint64, values map[string]string) (changed map[string]Value) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if epoch < c.epoch {
		return nil
	}
	before := c.cluster
	c.epoch, c.cluster = epoch, values
	if maps.Equal(before, values) {
		return nil
	}
	c.resolve()
	changed = c.values()
	maps.DeleteFunc(changed, func(name string, _ Value) bool {
		old, had := before[name]
		now, has := values[name]
		return had == has && old == now
	})
	return changed
}

// Amend runs a function that completes the settings of the start, such as with a port that was chosen.
func (c *Current) Amend(amend func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	amend()
	c.resolve()
}

// SetOnNode changes a setting on this node, until it restarts.
func (c *Current) SetOnNode(name, text string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := c.changed(c.config, name, text); err != nil {
		return err
	}
	c.node[name] = text
	c.resolve()
	return nil
}

// ResetOnNode takes back SetOnNode.
func (c *Current) ResetOnNode(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.node, name)
	c.resolve()
	return Known(name)
}

// Values returns all settings by name, and those of the cluster that this release does not know.
func (c *Current) Values() map[string]Value {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.values()
}

// Unused returns how many of the cluster's values this node does not use.
func (c *Current) Unused() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.unused)
}

func (c *Current) values() map[string]Value {
	all := map[string]Value{}
	for name, why := range c.unused {
		all[name] = Value{Unused: why}
	}
	for name, text := range c.config.Values() {
		v := Value{Text: text, Source: c.start.sourceOf(name), Unused: c.unused[name]}
		if _, has := c.node[name]; has {
			v.Source = FromNode
		} else if _, has := c.cluster[name]; has && v.Unused == "" {
			v.Source = FromCluster
		}
		all[name] = v
	}
	return all
}

// resolve puts the settings together anew, and passes them to the watchers.
func (c *Current) resolve() {
	config, unused := c.start, map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(c.cluster)) {
		if _, has := c.node[name]; has {
			unused[name] = "it was changed on the node"
		} else if ignored := c.start.IgnoreClusterSettings; slices.Contains(ignored, name) || slices.Contains(ignored, allSettings) {
			unused[name] = "the node has it in ignore_cluster_settings"
		} else if Known(name) != nil {
			unused[name] = "the node's release has no such setting"
		} else if next, err := c.changed(config, name, c.cluster[name]); err != nil {
			unused[name] = fmt.Sprintf("it is invalid on the node (%v)", err)
		} else {
			config = next
		}
	}
	if len(c.node) > 0 {
		config = new(*config)
		for name, text := range c.node {
			_ = config.Set(name, text) // SetOnNode has checked it
		}
	}
	c.config, c.unused = config, unused
	for _, apply := range c.watchers {
		apply(config)
	}
}

func (c *Current) changed(from *Config, name, text string) (*Config, error) {
	if why, fixed := c.fixed[name]; fixed {
		return nil, fmt.Errorf("%s cannot be changed: %s", name, why)
	}
	return from.Changed(name, text)
}
